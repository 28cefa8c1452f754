/**
 * Rebuilds the documents for verifiers after each catalog or policy change, and publishes them atomically.
 *
 * The broker periodically confirms that the served documents are current. If it cannot rebuild them, it stops
 * confirming, and the server stops serving them when their max-age passes.
 */

import type { PolicySet } from '../../../policy/decision.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { StaticDocument } from '../../proto/static-document.ts';
import type { KeyCatalog } from '../key-catalog.ts';
import { logKeyAlgorithm } from '../log-key-algorithm.ts';
import {
  isVerifying,
  keySet,
  keySetDocuments,
  type PublishedKey,
  publishedKeys,
  STATUS_MAX_AGE_SECONDS,
  verifyingKey,
} from './key-set.ts';
import { KeyStatusList, type KeyStatusListOptions, keyStatuses } from './key-status.ts';

const CONFIRM_INTERVAL_MS = 2_000;
const RUNBOOK = 'docs/runbooks/alerts.md#published-keys-or-crls-are-stale';

interface PublicationOptions extends Omit<KeyStatusListOptions, 'onChange'> {
  readonly catalog: Pick<KeyCatalog, 'all' | 'follow' | 'versions'>;
  readonly policy: () => Pick<PolicySet, 'keyTerms' | 'publications'>;
  /** True if the local replica of the cluster state is so stale that it may have missed a key's withdrawal. */
  readonly isStale?: () => boolean;
}

interface DocumentServer {
  /** Replaces all documents. Resolves when the old ones are no longer served. Throws if they are too large. */
  publish(documents: readonly StaticDocument[]): Promise<void>;
  /** Confirms that the last published documents are still current. */
  vouch(): void;
}

interface ShownKeySet {
  readonly url: string;
  readonly keys: number;
  readonly maxAgeSeconds: number;
}

export class Publication {
  readonly #options: PublicationOptions;
  #origin = '';
  #documentServer: DocumentServer | undefined;
  #published = '';
  #keys: readonly PublishedKey[] = [];
  /** JWK Set URLs, by key name. */
  #urls: ReadonlyMap<string, string> = new Map();
  /** The keys that verifiers should accept, by published path. */
  #verifying: ReadonlyMap<string, readonly PublishedKey[]> = new Map();
  #logKeys: readonly Uint8Array[] = [];
  /** Set while the policy publishes anything. */
  #list: KeyStatusList | undefined;
  #isScheduled = false;
  #cancelTimer: (() => void) | undefined;
  #problem = '';

  constructor(options: PublicationOptions) {
    this.#options = options;
    options.catalog.follow((key) => {
      if (key === undefined || this.#affectsDocuments(key)) this.changed();
    });
  }

  #affectsDocuments(key: string): boolean {
    const { catalog, policy } = this.#options;
    if (isReservedKeyName(key)) return true;
    if (policy().keyTerms(key)?.publication !== undefined) return true;
    // The same key pair may be published under another name.
    return catalog.versions(key).some(({ compromisedAt }) => compromisedAt !== '');
  }

  /** Resolves when `outlet` serves the current documents. `origin` is public, such as `https://keys.example.org`. */
  async open(origin: string, documentServer: DocumentServer): Promise<void> {
    this.#origin = origin;
    this.#documentServer = documentServer;
    this.#scheduleConfirmation();
    await this.#rebuild();
  }

  /** Schedules a rebuild. Calls within one turn of the event loop are coalesced. */
  changed(): void {
    if (this.#documentServer === undefined || this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      void this.#rebuild();
    });
  }

  /** Returns the URL of the key's JWK Set, or an empty string if it is not published. */
  placeOf(key: string): string {
    return this.#urls.get(key) ?? '';
  }

  get shown(): readonly ShownKeySet[] {
    return this.#options.policy().publications.map(({ as, maxAgeMs }) => ({
      url: `${this.#origin}/${as}/jwks.json`,
      keys: new Set(this.#verifying.get(as)?.map(({ kid }) => kid)).size,
      maxAgeSeconds: Math.floor(maxAgeMs / 1000),
    }));
  }

  /** Keys that match a publish pattern but are omitted because they are not signing keys. */
  get leftOut(): readonly string[] {
    const { catalog, policy } = this.#options;
    const others = catalog.all().filter(({ purpose }) => purpose !== 'sign');
    const names = new Set(others.map(({ name }) => name));
    return [...names].filter((name) => policy().keyTerms(name)?.publication !== undefined);
  }

  /** Reports publishing failures, and keys whose algorithms a verifier does not accept. */
  alarms(): readonly Alarm[] {
    const found: Alarm[] = [];
    if (this.#problem !== '') {
      const page = this.#options.isStale?.() ? 'docs/runbooks/partition.md' : RUNBOOK;
      found.push(alarm('publication-stale', { summary: this.#problem, remedy: [{ page }] }));
    }
    const summary = this.#list?.problem ?? '';
    if (summary !== '') found.push(alarm('key-status-unsigned', { summary, remedy: [{ page: RUNBOOK }] }));
    const mismatches = this.#keys.filter(isVerifying).flatMap(algorithmAlarms);
    // The versions of one key raise the same alarm.
    return [...found, ...new Map(mismatches.map((one) => [one.summary, one])).values()];
  }

  close(): void {
    this.#documentServer = undefined;
    this.#cancelTimer?.();
    this.#list?.close();
  }

  #keysOfLog(): readonly Uint8Array[] {
    const signer = this.#options.signer();
    return signer === undefined ? [] : [signer.publicKey, ...(signer.otherKeys ?? [])];
  }

  #scheduleConfirmation(): void {
    this.#cancelTimer = this.#options.after(CONFIRM_INTERVAL_MS, () => {
      this.#list?.renewIfMisdated();
      // Poll for a new log key, because the log sends no notification.
      const isOfThisLog = this.#logKeys.join() === this.#keysOfLog().join();
      if (this.#problem === '' && isOfThisLog && this.#options.isStale?.() !== true)
        this.#documentServer?.vouch();
      else void this.#rebuild();
      this.#scheduleConfirmation();
    });
  }

  async #rebuild(): Promise<void> {
    const outlet = this.#documentServer;
    if (outlet === undefined) return;
    let taken: Promise<void> | undefined;
    try {
      const documents = this.#documents();
      const text = JSON.stringify(documents);
      if (text === this.#published) outlet.vouch();
      else taken = outlet.publish(documents);
      this.#published = text;
      this.#problem = '';
    } catch (error) {
      const problem = `cannot publish the current keys, and the served documents will expire: ${String(error)}`;
      if (problem !== this.#problem) this.#options.log('error', problem);
      this.#problem = problem;
    }
    await taken;
  }

  #documents(): readonly StaticDocument[] {
    const { catalog, policy, isStale } = this.#options;
    if (isStale?.() === true)
      throw new Error("this broker's replica of the cluster state is older than cluster.grace");
    const { publications } = policy();
    this.#keys = publishedKeys(catalog.all(), policy());
    this.#urls = new Map(
      this.#keys.map(({ version, publication }) => [
        version.name,
        `${this.#origin}/${publication.as}/jwks.json`,
      ]),
    );
    this.#verifying = Map.groupBy(this.#keys.filter(isVerifying), ({ publication }) => publication.as);
    if (publications.length === 0) {
      this.#list?.close();
      this.#list = undefined;
      return [];
    }
    this.#list ??= new KeyStatusList({ ...this.#options, onChange: () => this.changed() });
    this.#list.tell(this.#origin, keyStatuses(this.#keys));
    this.#logKeys = this.#keysOfLog();
    const ofLog = this.#logKeys.map((key) => verifyingKey(key, [logKeyAlgorithm(key)]).jwk);
    const { document } = this.#list;
    return [
      ...publications.flatMap((publication) =>
        keySetDocuments(this.#origin, publication, this.#verifying.get(publication.as) ?? []),
      ),
      keySet('/jwks.json', STATUS_MAX_AGE_SECONDS, ofLog),
      ...(document === undefined ? [] : [document]),
    ];
  }
}

function algorithmAlarms({ version: { algorithms, name }, publication }: PublishedKey): Alarm[] {
  const refusing = publication.verifiers.filter(
    (one) => !algorithms.some((own) => one.algorithms.includes(own)),
  );
  return refusing.map(({ audience, algorithms: accepted }) =>
    alarm('verifier-algorithm-mismatch', {
      about: [name],
      summary: `${name} signs ${algorithms.join(', ')}, and ${audience} accepts ${accepted.join(', ')}`,
      remedy: [
        {
          setting: 'policy:keys[].publish.verifiers',
          note: `add ${algorithms.join(' or ')} once ${audience} accepts it, or take ${name} out of the set ${publication.as}`,
        },
      ],
    }),
  );
}
