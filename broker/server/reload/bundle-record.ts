/** Puts each fetched bundle on record, and holds `bundles/` of the state against that at a start: an older copy must not grant. */

import { basename } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { BundleEndpoint } from '../../identity/bundles/bundle-endpoint.ts';
import type { BundleSummary } from '../../identity/bundles/succession.ts';
import { fetchAll, type TrustSources } from './trust-sources.ts';

export const BUNDLE_ENTRY = { kind: 'method', operation: 'renew-trust-bundle', decision: 'allow' } as const;

interface Audit {
  append(draft: EntryDraft): Promise<unknown>;
  readonly reader: {
    query(
      filter: ReturnType<typeof entriesOf> & { readonly limit: number },
    ): Promise<readonly { readonly entry: { readonly detail?: unknown } }[]>;
  };
}

export class BundleRecord {
  readonly #trust: () => TrustSources;
  readonly #log: Log;
  readonly #recorded = new WeakMap<BundleEndpoint, BundleSummary>();
  #audit: Audit | undefined;

  constructor(trust: () => TrustSources, log: Log) {
    this.#trust = trust;
    this.#log = log;
  }

  /** To be called before anybody is served. @throws what reading the log throws */
  async open(audit: Audit): Promise<void> {
    const { domains } = this.#trust();
    const behind: string[] = [];
    for (const { config, endpoint } of domains) {
      if (endpoint === undefined) continue;
      const [last] = await audit.reader.query({ ...entriesOf(endpoint), limit: 1 });
      if (last === undefined) continue;
      const { sequence, authorities } = last.entry.detail as { sequence: string; authorities: string[] };
      const recorded = { sequence: sequence === '' ? undefined : BigInt(sequence), authorities };
      this.#recorded.set(endpoint, recorded);
      if (endpoint.isBehind(recorded)) behind.push(config.name);
    }
    if (behind.length > 0) {
      this.#log(
        'error',
        'kept bundles are not those of the log: only authorities that both have count until a fetch',
        {
          trustDomains: behind.join(' '),
        },
      );
      // Endpoints were asked before the log was open: a withdrawn root may have vouched for any `https_spiffe` server.
      const doubtful = domains.filter(
        ({ config }) => behind.includes(config.name) || config.endpoint?.spiffeId,
      );
      for (const { endpoint } of doubtful) endpoint?.goBackTo(this.#recorded.get(endpoint));
      await fetchAll(doubtful);
    }
    this.#audit = audit;
    this.write();
  }

  /** An entry for each bundle that has none yet. Nothing waits for it: a withdrawn authority ends at once. */
  write(): void {
    if (this.#audit === undefined) return;
    for (const { config, endpoint } of this.#trust().domains) {
      if (endpoint?.latest === undefined || isDeepStrictEqual(endpoint.latest, this.#recorded.get(endpoint)))
        continue;
      this.#recorded.set(endpoint, endpoint.latest);
      const { sequence = '', authorities } = endpoint.latest;
      const detail = { trustDomain: config.name, sequence: String(sequence), authorities };
      this.#audit
        .append({ ...entriesOf(endpoint), subject: 'lastmile', performed: 'yes', detail })
        .catch((error: unknown) => {
          this.#recorded.delete(endpoint);
          this.#log('error', 'a bundle is not on record', { trustDomain: config.name, error: String(error) });
        });
    }
  }
}

/** `credential`, which the log's index knows, is the digest of the endpoint's settings that also names its file. */
function entriesOf({ file }: BundleEndpoint) {
  return { ...BUNDLE_ENTRY, credential: basename(file, '.json') } as const;
}
