/** Audits fetched trust bundles, and checks the cache at startup so that it cannot restore a withdrawn authority. */

import { basename } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { BundleEndpoint } from '../../identity/bundles/bundle-endpoint.ts';
import type { BundleSummary } from '../../identity/bundles/bundle-rollback.ts';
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

export class TrustBundleAuditor {
  readonly #trust: () => TrustSources;
  readonly #log: Log;
  readonly #recorded = new WeakMap<BundleEndpoint, BundleSummary>();
  #audit: Audit | undefined;

  constructor(trust: () => TrustSources, log: Log) {
    this.#trust = trust;
    this.#log = log;
  }

  /** Call before serving any request. @throws if the audit log cannot be read */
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
        'cached trust bundles differ from the audit log: until the next fetch, only authorities in both are trusted',
        {
          trustDomains: behind.join(' '),
        },
      );
      // Endpoints were fetched before the log opened, so a withdrawn root may have authenticated an `https_spiffe`
      // server.
      const doubtful = domains.filter(
        ({ config }) => behind.includes(config.name) || config.endpoint?.spiffeId,
      );
      for (const { endpoint } of doubtful) endpoint?.revertToAudited(this.#recorded.get(endpoint));
      await fetchAll(doubtful);
    }
    this.#audit = audit;
    this.write();
  }

  /** Audits each new bundle without waiting for the write, so that a withdrawal takes effect immediately. */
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
          this.#log('error', 'a trust bundle could not be written to the audit log', {
            trustDomain: config.name,
            error: String(error),
          });
        });
    }
  }
}

/** The indexed `credential` field holds the digest of the endpoint's settings, which also names its cache file. */
function entriesOf({ file }: BundleEndpoint) {
  return { ...BUNDLE_ENTRY, credential: basename(file, '.json') } as const;
}
