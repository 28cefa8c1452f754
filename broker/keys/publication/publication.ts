/**
 * What verifiers are told now: made again with every change of catalog and policy, and handed on whole.
 *
 * While all of it is as it should be, the broker vouches for what is served. Where something cannot be made, nothing is vouched
 * for, and whoever serves it stops when its max-age has passed.
 */

import type { PolicySet } from '../../../policy/decision.ts';
import type { StaticDocument } from '../../proto/static-document.ts';
import type { KeyCatalog } from '../key-catalog.ts';
import {
  isVerifying,
  keySet,
  keySetDocuments,
  type PublishedKey,
  publishedKeys,
  verifyingKey,
} from './key-set.ts';
import {
  KeyStatusList,
  type KeyStatusListOptions,
  keyStatuses,
  STATUS_MAX_AGE_SECONDS,
} from './key-status.ts';

const VOUCH_MS = 2_000;

interface PublicationOptions extends Omit<KeyStatusListOptions, 'onChange'> {
  readonly catalog: Pick<KeyCatalog, 'all' | 'follow'>;
  readonly policy: () => Pick<PolicySet, 'keyTerms' | 'publications'>;
  /** In a cluster: a key may have been withdrawn long ago, and this broker would not know. */
  readonly isStale?: () => boolean;
}

/** Whoever serves the documents. */
interface Outlet {
  /** In place of all before. Resolves when nothing older is served any more. @throws when they are too long */
  publish(documents: readonly StaticDocument[]): Promise<void>;
  /** What was published last still holds. */
  vouch(): void;
}

/** A key set as operators see it. */
interface ShownKeySet {
  readonly url: string;
  readonly keys: number;
  readonly maxAgeSeconds: number;
}

export class Publication {
  readonly #options: PublicationOptions;
  #origin = '';
  #outlet: Outlet | undefined;
  #published = '';
  #keys: readonly PublishedKey[] = [];
  /** Where verifiers find each key, by its name. */
  #places: ReadonlyMap<string, string> = new Map();
  /** What verifiers are to accept, by the path of the policy. */
  #verifying: ReadonlyMap<string, readonly PublishedKey[]> = new Map();
  #logKeys: readonly Uint8Array[] = [];
  /** While something is published. */
  #list: KeyStatusList | undefined;
  #isAwaited = false;
  #callOff: (() => void) | undefined;
  #problem = '';

  constructor(options: PublicationOptions) {
    this.#options = options;
    options.catalog.follow(() => this.changed());
  }

  /**
   * From now on everything is handed to `outlet`. Resolves when it serves what holds now.
   *
   * @param origin `https://keys.example.org`, where it is served
   */
  async open(origin: string, outlet: Outlet): Promise<void> {
    this.#origin = origin;
    this.#outlet = outlet;
    this.#vouchLater();
    await this.#make();
  }

  /** Something that it tells of may be another now. What comes in one turn of the event loop is looked at once. */
  changed(): void {
    if (this.#outlet === undefined || this.#isAwaited) return;
    this.#isAwaited = true;
    setImmediate(() => {
      this.#isAwaited = false;
      void this.#make();
    });
  }

  /** Where verifiers find this key; empty: nowhere. */
  placeOf(key: string): string {
    return this.#places.get(key) ?? '';
  }

  get shown(): readonly ShownKeySet[] {
    return this.#options.policy().publications.map(({ as, maxAgeMs }) => ({
      url: `${this.#origin}/${as}/jwks.json`,
      keys: new Set(this.#verifying.get(as)?.map(({ kid }) => kid)).size,
      maxAgeSeconds: Math.floor(maxAgeMs / 1000),
    }));
  }

  /** Names of keys that a pattern has published, and that have nothing for verifiers: they do not sign. */
  get leftOut(): readonly string[] {
    const { catalog, policy } = this.#options;
    const others = catalog.all().filter(({ purpose }) => purpose !== 'sign');
    const names = new Set(others.map(({ name }) => name));
    return [...names].filter((name) => policy().keyTerms(name)?.publication !== undefined);
  }

  /** Why verifiers are not told all that they should be, or cannot use it. */
  get warnings(): readonly string[] {
    const found = [this.#problem, this.#list?.problem ?? ''].filter((problem) => problem !== '');
    const refused = new Set<string>();
    for (const key of this.#keys) {
      const { algorithms, name } = key.version;
      if (!isVerifying(key)) continue;
      for (const { audience, algorithms: accepted } of key.publication.verifiers) {
        if (!algorithms.some((algorithm) => accepted.includes(algorithm)))
          refused.add(
            `${name} signs ${algorithms.join(', ')}, and ${audience} accepts ${accepted.join(', ')}`,
          );
      }
    }
    return [...found, ...refused];
  }

  close(): void {
    this.#outlet = undefined;
    this.#callOff?.();
    this.#list?.close();
  }

  #keysOfLog(): readonly Uint8Array[] {
    const signer = this.#options.signer();
    return signer === undefined ? [] : [signer.publicKey, ...(signer.otherKeys ?? [])];
  }

  #vouchLater(): void {
    this.#callOff = this.#options.after(VOUCH_MS, () => {
      // The log tells nobody when it gets another key.
      const isOfThisLog = this.#logKeys.join() === this.#keysOfLog().join();
      if (this.#problem === '' && isOfThisLog && this.#options.isStale?.() !== true) this.#outlet?.vouch();
      else void this.#make();
      this.#vouchLater();
    });
  }

  async #make(): Promise<void> {
    const outlet = this.#outlet;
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
      const problem = `what holds now cannot be published, and what is served runs out: ${String(error)}`;
      if (problem !== this.#problem) this.#options.log('error', problem);
      this.#problem = problem;
    }
    await taken;
  }

  #documents(): readonly StaticDocument[] {
    const { catalog, policy, isStale } = this.#options;
    if (isStale?.() === true)
      throw new Error("this broker's view of its cluster is older than cluster.grace");
    const { publications } = policy();
    this.#keys = publishedKeys(catalog.all(), policy());
    this.#places = new Map(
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
    const ofLog = this.#logKeys.map((key) => verifyingKey(key, ['Ed25519']).jwk);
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
