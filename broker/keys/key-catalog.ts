/** The catalog of keys: their versions, what each may be used for, and the objects that hold it. */

import { createPublicKey } from 'node:crypto';
import type { Algorithm, KeyPurpose, KeySpec } from '../../hsm-adapters/algorithms.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import type { EntryValue } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import { RestrictionWrites } from '../state/restriction-writes.ts';
import { KeyRows, type KeyStore, type KeyVersionRow, type RotationStep } from '../state/tables/key-rows.ts';
import { sha256Text } from './algorithms.ts';
import { fromRow, type KeyRestriction, keysNamedIn, restricted } from './catalog-rows.ts';
import { isCompromised, isInService, type KeyState } from './key-state.ts';

export type Verification = 'always' | 'sampled' | 'never';

export interface TokenObject {
  readonly tokenSerial: string;
  readonly ckaId: string;
  /** SubjectPublicKeyInfo, DER; empty for secret keys. The same object in every copy of the catalog. */
  readonly publicKey: Uint8Array;
  /** What proves a secret key by use: a canary ciphertext or a MAC. */
  readonly proof: Uint8Array;
  /** A copy of another of the version's objects, bound after the version was made. */
  readonly isRestored?: true;
}

export interface KeyVersion {
  readonly name: string;
  readonly version: number;
  /** `name#version`. */
  readonly id: string;
  readonly purpose: KeyPurpose;
  readonly algorithms: readonly Algorithm[];
  readonly spec: KeySpec;
  readonly state: KeyState;
  /** RFC 3339; empty: not known. */
  readonly stateSince: string;
  /** RFC 3339: since when somebody else may have it, whatever has become of it since. Empty: nobody said so. */
  readonly compromisedAt: string;
  readonly createdAt: string;
  readonly provenance: string;
  readonly verify: Verification;
  readonly decryptOnly: boolean;
  /** It takes bare messages and digests although a rule of typed signing names it. */
  readonly rawSigning: boolean;
  /** On how many tokens it was made. */
  readonly madeWith: number;
  /** Its replicas: at least one, but where it was to be destroyed on a token that was gone for good. */
  readonly objects: readonly TokenObject[];
  /** Replicas on tokens that are gone for good. Nothing is asked of them; their public keys verify what they have signed. */
  readonly takenOff: readonly TokenObject[];
}

/**
 * Which keys exist: names, numbered versions, and the objects that hold them. Durable in the store, asked in memory, so that
 * no use waits for a store to know its key. `KeyAdministration` changes one thing at a time.
 */
export class KeyCatalog {
  readonly #store: KeyStore;
  readonly #byName = new Map<string, readonly KeyVersion[]>();
  readonly #followers: ((key: string | undefined) => void)[] = [];
  /** How many there were. */
  #changes = 0;
  /** Keys of which a version is being made that is used at once. */
  readonly #awaited = new Set<string>();
  /** Restrictions that are in effect and not stored yet. They overlay every read of the store. */
  readonly #unstored = new Set<KeyRestriction>();
  #writes = new RestrictionWrites();
  #cluster: Cluster | undefined;

  /** @param rows what the store has */
  constructor(store: KeyStore, rows: readonly KeyVersionRow[]) {
    this.#store = store;
    for (const row of rows) this.#remember(fromRow(row));
  }

  static async open(store: KeyStore): Promise<KeyCatalog> {
    return new KeyCatalog(store, await store.all());
  }

  /** Sets the queue that retries a restriction which could not be stored. */
  retryWith(writes: RestrictionWrites): void {
    this.#writes = writes;
  }

  /** From now on it goes by other brokers too. Own changes are then read back: another's may have followed before their answer. */
  async share(cluster: Cluster | undefined): Promise<void> {
    this.#cluster = cluster;
    cluster?.follow(KeyRows, async (calls) => {
      if (calls.length === 0) await this.reload();
      for (const name of keysNamedIn(calls)) await this.reload(name);
    });
    await this.reload();
  }

  /** What the store has now, of this key or of all. */
  async reload(name?: string): Promise<void> {
    let versions: readonly KeyVersion[];
    let before: number;
    do {
      before = this.#changes;
      const unsent = this.#cluster?.unsent(KeyRows) ?? [];
      const pending = [
        ...unsent.flatMap((call) => (call.method === 'restrict' ? [call.parameters] : [])),
        ...this.#unstored,
      ];
      versions = (await this.#store.all(name)).map((row) => restricted(fromRow(row), pending));
      // What this broker has changed meanwhile is perhaps not in what was read: a compromised key would be active again.
    } while (this.#changes !== before);
    if (name === undefined) this.#byName.clear();
    for (const version of versions) this.#remember(version);
    this.#changed(name);
  }

  /** Called after every change of what there is, with the name of the key; undefined: of any of them. */
  follow(follower: (key: string | undefined) => void): void {
    this.#followers.push(follower);
  }

  /** A version of this key is being made, and used as soon as it is there. @returns ends that */
  awaitNext(name: string): () => void {
    this.#awaited.add(name);
    return () => void this.#awaited.delete(name);
  }

  isNextAwaited(name: string): boolean {
    return this.#awaited.has(name);
  }

  /** In place of what was known of the same version. */
  #remember(version: KeyVersion): void {
    const others = this.versions(version.name).filter((known) => known.version !== version.version);
    this.#byName.set(
      version.name,
      [...others, version].sort((one, other) => one.version - other.version),
    );
  }

  #changed(key?: string): void {
    this.#changes++;
    for (const follower of this.#followers) follower(key);
  }

  names(): readonly string[] {
    return [...this.#byName.keys()].sort();
  }

  versions(name: string): readonly KeyVersion[] {
    return this.#byName.get(name) ?? [];
  }

  all(): readonly KeyVersion[] {
    return this.names().flatMap((name) => this.versions(name));
  }

  /** 0: the newest active version, of those for `algorithm` where there is one: who names it is served for as long as one is. */
  find(name: string, version: number, algorithm = ''): KeyVersion | undefined {
    const versions = this.#byName.get(name);
    if (versions === undefined) return undefined;
    if (version !== 0) return versions.findLast((candidate) => candidate.version === version);
    const newest = versions.findLast(({ state }) => state === 'active');
    const has = ({ algorithms }: KeyVersion): boolean => algorithms.some((one) => one === algorithm);
    if (newest === undefined || algorithm === '' || has(newest)) return newest;
    return versions.findLast((one) => one.state === 'active' && has(one)) ?? newest;
  }

  /** Of the next version: no other key of that name ever had it, whatever the state has lost. */
  async nextNumber(name: string): Promise<number> {
    return Math.max(this.versions(name).at(-1)?.version ?? 0, await this.#store.lostVersion(name)) + 1;
  }

  /**
   * Durable when it resolves.
   *
   * @throws what the store throws: the version is there already, or one of its objects is another key's, as another broker may
   *   have said meanwhile
   */
  async add(version: KeyVersion): Promise<void> {
    const objects = version.objects.map((object) => ({ ...object, takenOffAt: '' }));
    try {
      await this.#store.insert({ ...version, spec: JSON.stringify(version.spec), objects });
    } catch (error) {
      if (!(await this.#isStored(version))) throw error;
    }
    if (this.#cluster !== undefined) return await this.reload(version.name);
    this.#remember(version);
    this.#changed(version.name);
  }

  /** The answer may have got lost after the deed. An object has one owner: where these are, it is this version. */
  async #isStored({ id, objects: [made] }: KeyVersion): Promise<boolean> {
    const rows = await this.#store.all().catch(() => []);
    return rows.some(
      ({ name, version, objects }) =>
        `${name}#${version}` === id &&
        objects.some(({ tokenSerial, ckaId }) => tokenSerial === made?.tokenSerial && ckaId === made.ckaId),
    );
  }

  /**
   * Earlier versions that were still in service are lost: nothing is expected of any token for them, and their public keys verify what
   * they have signed. Durable when it resolves.
   */
  async destroyEarlier({ name, version }: KeyVersion): Promise<void> {
    const earlier = this.versions(name).filter((one) => one.version < version && isInService(one.state));
    await this.changeStates(earlier, 'destroyed');
  }

  /**
   * Versions of one key, all of them or none. Durable when it resolves.
   *
   * @param unchanged has to be in the state that it is in here when they change
   * @returns what they are now; undefined: one of them has changed since it was read, and the catalog has been read again
   */
  async changeStates(
    versions: readonly KeyVersion[],
    to: KeyState,
    unchanged: readonly KeyVersion[] = [],
    during?: RotationStep,
  ): Promise<readonly KeyVersion[] | undefined> {
    const [first] = versions;
    if (first === undefined) return [];
    // The store compares the expected states with its own, so it needs the pending restrictions first.
    if ([...this.#unstored].some(([name]) => name === first.name)) await this.#writes.settle();
    const before = this.#changes;
    const at = new Date().toISOString();
    const changes = [
      ...versions.map(({ version, state, stateSince }) => ({ version, from: state, since: stateSince, to })),
      ...unchanged.map(({ version, state }) => ({ version, from: state, to: state })),
    ];
    const now = versions.map((version) => ({
      ...version,
      state: to,
      stateSince: at,
      compromisedAt: version.compromisedAt === '' && isCompromised(to) ? at : version.compromisedAt,
    }));
    let isDone: boolean;
    try {
      isDone = await this.#store.changeStates(first.name, changes, at, during);
    } catch (error) {
      // The answer may have got lost after the deed.
      await this.reload();
      isDone = now.every(
        ({ name, version, stateSince }) => this.find(name, version)?.stateSince === stateSince,
      );
      if (!isDone) throw error;
    }
    // A restriction or a change of replicas may have arrived while the store was being written.
    if (!isDone || this.#cluster !== undefined || this.#changes !== before) {
      await this.reload(first.name);
      return isDone ? now : undefined;
    }
    for (const version of now) {
      // A replica may have been bound or taken off since the caller read the version.
      const { objects, takenOff } = this.find(version.name, version.version) ?? version;
      this.#remember({ ...version, objects, takenOff });
    }
    this.#changed(first.name);
    return now;
  }

  /**
   * Takes a version out of use at once, then stores that. In a cluster without its database the change goes to the outbox.
   *
   * @returns the version's new value; in a cluster another broker may have changed it first
   * @throws Failure see `RestrictionWrites.restrict`
   */
  async restrict(current: KeyVersion, to: KeyState): Promise<KeyVersion> {
    const { name, version, id } = current;
    const restriction = [name, version, to, new Date().toISOString()] as const;
    const applied = restricted(this.find(name, version) ?? current, [restriction]);
    await this.#writes.restrict({
      about: `key ${id} ${to}`,
      outcome: `${id} is ${to}`,
      apply: () => {
        this.#unstored.add(restriction);
        this.#remember(applied);
        this.#changed(name);
      },
      write: async () => {
        await this.#store.restrict(...restriction).catch((error: unknown) => {
          if (!(error instanceof Failure && error.reason === 'STATE_UNAVAILABLE')) throw error;
        });
        this.#unstored.delete(restriction);
        if (this.#cluster !== undefined) await this.reload(name);
      },
    });
    return this.#cluster === undefined ? applied : this.find(name, version)!;
  }

  /** The token with this serial has a copy of `original`. Durable when it resolves, unless the store refuses: see `KeyRows.addReplica`. */
  async addReplica({ name, version }: KeyVersion, original: TokenObject, tokenSerial: string): Promise<void> {
    const isAdded = await this.#store.addReplica(name, version, original.tokenSerial, tokenSerial);
    if (!isAdded || this.#cluster !== undefined) return this.reload(this.#cluster && name);
    const now = this.find(name, version)!;
    const others = now.objects.filter((object) => object.tokenSerial !== tokenSerial);
    this.#remember({ ...now, objects: [...others, { ...original, tokenSerial, isRestored: true }] });
    this.#changed(name);
  }

  /**
   * Takes a token that is gone for good off the keys that have another replica: one that loses its last keeps it, for
   * there would be nothing left to say what it was. Durable when it resolves; asked again, it says the same.
   *
   * @param names of keys; empty: all that have a replica there
   */
  async takeOff(tokenSerial: string, names: readonly string[]): Promise<TakenOff> {
    const isThere = ({ objects }: KeyVersion): boolean =>
      objects.some((object) => object.tokenSerial === tokenSerial);
    const concerned = this.all().filter(
      (version) => (names.length === 0 || names.includes(version.name)) && isThere(version),
    );
    await this.#store.takeOff(tokenSerial, concerned, new Date().toISOString());
    // Which replica is the last one the store knows: another broker may have taken one off.
    await this.reload();
    const now = concerned.map(({ name, version }) => this.find(name, version)!);
    return { taken: now.filter((version) => !isThere(version)), kept: now.filter(isThere) };
  }
}

export interface TakenOff {
  readonly taken: readonly KeyVersion[];
  /** The token was the last that had them. */
  readonly kept: readonly KeyVersion[];
}

/** Everything that the key ever was on a token: what it has signed verifies with one of them. */
export function everyObject(version: KeyVersion): readonly TokenObject[] {
  return version.takenOff.length === 0 ? version.objects : [...version.objects, ...version.takenOff];
}

/** The objects that the version was made with, whatever was taken off or restored since. */
export function originalObjects(version: KeyVersion): readonly TokenObject[] {
  return everyObject(version).filter(({ isRestored }) => isRestored !== true);
}

/**
 * What a key may be used for, beside what its object can. Every entry about a change of it has all of it, as `settings`: a
 * state that is older than the log is put right with it.
 */
export function settingsOf({ version, state, verify, decryptOnly, rawSigning }: KeyVersion): {
  readonly [name: string]: EntryValue;
} {
  return { version, state, verify, decryptOnly, rawSigning };
}

/** What an approval of a use of this key is bound to, as canonical JSON: another key, or another setting, is another act. */
export function catalogEntryOf(version: KeyVersion): string {
  let entry = catalogEntries.get(version);
  if (entry === undefined) {
    entry = makeCatalogEntry(version);
    catalogEntries.set(version, entry);
  }
  return entry;
}

/** Versions never change: what has changed is another object. */
const catalogEntries = new WeakMap<KeyVersion, string>();

function makeCatalogEntry(entry: KeyVersion): string {
  const { name, version, purpose, algorithms, spec, provenance, verify, rawSigning, decryptOnly, ...others } =
    entry;
  // Its name says it, when it was made changes nothing, and what its state allows is looked at in every use.
  const {
    id: _name,
    createdAt: _then,
    state: _now,
    stateSince: _since,
    compromisedAt: _lost,
    ...held
  } = others;
  // The act that people agreed to has become no other, and no wider, when a token is gone or restored: `originalObjects`.
  const { objects: _here, takenOff: _gone, madeWith: _count, ...rest } = held;
  // A setting that is added to keys belongs into what people agree to, or to those: until then this does not compile.
  rest satisfies Record<string, never>;
  return canonicalize({
    key: name,
    version,
    purpose,
    algorithms: [...algorithms],
    spec: JSON.stringify(spec),
    provenance,
    verify,
    rawSigning,
    // Only where it is so: what was agreed to before it was in here stays what it was.
    ...(decryptOnly ? { decryptOnly } : {}),
    // In an order of their own: a key that was just made has them in that of its making, and one that was read from the
    // state in another, and a restart must not make another act of what people have agreed to.
    objects: originalObjects(entry)
      .map(({ tokenSerial, ckaId, publicKey }) => ({
        token: tokenSerial,
        id: ckaId,
        publicKey: sha256Text(publicKey),
      }))
      .sort((a, b) => (a.token < b.token ? -1 : 1)),
  });
}

export interface PublishedKey {
  readonly pem: string;
  readonly jwk: Record<string, unknown>;
  /** RFC 7638 thumbprint, SHA-256. */
  readonly kid: string;
}

/** PEM, JWK (RFC 7517) and thumbprint of a public key. */
export function publishKey(spki: Uint8Array, algorithms: readonly Algorithm[]): PublishedKey {
  const key = createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' });
  const jwk = key.export({ format: 'jwk' }) as Record<string, string>;
  // RFC 7638, section 3.2, and RFC 9964 for AKP: the required members, in lexicographic order.
  const members =
    jwk['kty'] === 'RSA'
      ? { e: jwk['e'], kty: jwk['kty'], n: jwk['n'] }
      : jwk['kty'] === 'EC'
        ? { crv: jwk['crv'], kty: jwk['kty'], x: jwk['x'], y: jwk['y'] }
        : jwk['kty'] === 'AKP'
          ? { alg: jwk['alg'], kty: jwk['kty'], pub: jwk['pub'] }
          : { crv: jwk['crv'], kty: jwk['kty'], x: jwk['x'] };
  const kid = sha256Text(Buffer.from(JSON.stringify(members)));
  return {
    pem: key.export({ format: 'pem', type: 'spki' }) as string,
    jwk: { ...jwk, kid, ...(algorithms.length === 1 ? { alg: algorithms[0] } : {}) },
    kid,
  };
}

const KIDS = new WeakMap<Uint8Array, string>();

/** For every JWT: reading a public key costs more than signing. Kept as long as `spki`, which is never changed. */
export function kidOf(spki: Uint8Array): string {
  return KIDS.get(spki) ?? KIDS.set(spki, publishKey(spki, []).kid).get(spki)!;
}
