/** The key catalog lists every key's versions, their permitted uses, and the token objects that hold them. */

import { createPublicKey } from 'node:crypto';
import type { Algorithm, KeyPurpose, KeySpec } from '../../hsm-adapters/algorithms.ts';
import { prefixesOf } from '../../policy/rule/pattern.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import type { EntryValue } from '../audit/entry/entry.ts';
import { jwkOfPublicKey } from '../base/jwk.ts';
import { Failure } from '../common/errors/failure.ts';
import { requireCapability } from '../state/capabilities/members.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import { RestrictionWrites } from '../state/restriction-writes.ts';
import {
  isRetired,
  isSuspendedDeactivated,
  KeyRows,
  type KeyStore,
  type KeyVersionRow,
  type RotationStep,
  type StateTime,
  SUSPENDED_DEACTIVATED,
  stateStamp,
  storedState,
} from '../state/tables/key-rows.ts';
import { sha256Text } from './algorithms.ts';
import { fromRow, type KeyRestriction, keysNamedIn, withRestrictions } from './catalog-rows.ts';
import { CompromisedKeys } from './compromised-keys.ts';
import { currentVersion } from './current-version.ts';
import type { Hold } from './key-hold.ts';
import { isCompromised, isInService, type KeyState } from './key-state.ts';

export type Verification = 'always' | 'sampled' | 'never';

export interface TokenObject {
  readonly tokenSerial: string;
  readonly ckaId: string;
  /** SubjectPublicKeyInfo DER, or empty for a secret key. Every copy of the catalog shares the same array. */
  readonly publicKey: Uint8Array;
  /** The reference value for a secret key's self-test: a canary ciphertext or a MAC. */
  readonly proof: Uint8Array;
  /** Set on a copy of another of the version's objects that was bound after the version was created. */
  readonly isRestored?: true;
}

export interface KeyVersion extends StateTime {
  readonly name: string;
  readonly version: number;
  /** `name#version`. */
  readonly id: string;
  readonly purpose: KeyPurpose;
  readonly algorithms: readonly Algorithm[];
  readonly spec: KeySpec;
  readonly state: KeyState;
  /** Not stored with the version: see `KeyCatalog.holdWith`. */
  readonly hold?: Hold | undefined;
  /** When the version was reported compromised (RFC 3339), or empty. Later state changes keep it. */
  readonly compromisedAt: string;
  readonly createdAt: string;
  readonly provenance: string;
  readonly verify: Verification;
  readonly decryptOnly: boolean;
  /** Allows signing raw messages and digests even if the key is used for typed signing. */
  readonly rawSigning: boolean;
  /** Usages beyond `purpose` that were accepted by an as-is import. The object may lose them, but not gain others. */
  readonly extraUsages?: readonly string[];
  /** The number of tokens that it was created on. */
  readonly madeWith: number;
  /** The replicas. Empty only if the last token was removed while the version was being destroyed. */
  readonly objects: readonly TokenObject[];
  /** Replicas on decommissioned tokens. They are never used, but their public keys still verify old signatures. */
  readonly takenOff: readonly TokenObject[];
}

/** Reads come from memory, so key use never waits for the store. `KeyAdministration` serializes changes. */
export class KeyCatalog {
  readonly compromised: CompromisedKeys = new CompromisedKeys();
  /** The broker's `audit.key`, for `isLogKeyName`. Offline commands omit it. */
  readonly logKey: string | undefined;
  readonly #store: KeyStore;
  readonly #byName = new Map<string, readonly KeyVersion[]>();
  readonly #namesByPrefix = new Map<string, string[]>();
  /** Key names by CKA_ID and by public key digest. A name may outlast its object here, so lookups check again. */
  readonly #namesByObject = new Map<string, string[]>();
  #sortedNames: readonly string[] | undefined;
  readonly #listeners: ((key: string | undefined) => void)[] = [];
  /** Counts changes, to detect one that races with a store operation. */
  #changes = 0;
  /** Keys with a version under creation that will be activated immediately. */
  readonly #awaited = new Set<string>();
  /** Restrictions that are in effect and not stored yet. They overlay every read of the store. */
  readonly #unstored = new Set<KeyRestriction>();
  #writes = new RestrictionWrites();
  #cluster: Cluster | undefined;
  #holdOf: ((version: KeyVersion) => Hold | undefined) | undefined;

  constructor(store: KeyStore, rows: readonly KeyVersionRow[], logKey?: string) {
    this.logKey = logKey;
    this.#store = store;
    for (const row of rows) this.#remember(fromRow(row));
  }

  static async open(store: KeyStore, logKey?: string): Promise<KeyCatalog> {
    return new KeyCatalog(store, await store.all(), logKey);
  }

  retryWith(writes: RestrictionWrites): void {
    this.#writes = writes;
  }

  /** Follows peers' changes. Local writes are then reread, because a peer's may follow before the write returns. */
  async share(cluster: Cluster | undefined): Promise<void> {
    this.#cluster = cluster;
    cluster?.follow(KeyRows, async (calls) => {
      if (calls.length === 0) await this.reload();
      for (const name of keysNamedIn(calls)) await this.reload(name);
    });
    await this.reload();
  }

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
      versions = (await this.#store.all(name)).map((row) => withRestrictions(fromRow(row), pending));
      // Reread after a concurrent local change. A stale read could reactivate a compromised key.
    } while (this.#changes !== before);
    if (name === undefined) this.#clear();
    for (const version of versions) this.#remember(version);
    this.#changed(name);
  }

  /** Registers a callback for every change. It receives the key's name, or undefined if any key may have changed. */
  follow(follower: (key: string | undefined) => void): void {
    this.#listeners.push(follower);
  }

  /** Sets the source of each version's `hold`, which is asked again after every change of the version's key. */
  holdWith(holdOf: (version: KeyVersion) => Hold | undefined): void {
    this.#holdOf = holdOf;
  }

  /** Call it when the source of holds may answer differently. Omit `key` for all keys. */
  reviewHolds(key?: string): void {
    if (this.#applyHolds(key)) this.#changed(key);
  }

  /** Returns true if a hold has begun or ended. */
  #applyHolds(key: string | undefined): boolean {
    let isChanged = false;
    for (const version of key === undefined ? this.all() : this.versions(key)) {
      const hold = this.#holdOf?.(version);
      if (hold === version.hold) continue;
      this.#remember({ ...version, hold });
      isChanged = true;
    }
    return isChanged;
  }

  /** Marks that a version of this key is being created for immediate use. Returns a function that clears the mark. */
  awaitNext(name: string): () => void {
    this.#awaited.add(name);
    return () => void this.#awaited.delete(name);
  }

  isNextAwaited(name: string): boolean {
    return this.#awaited.has(name);
  }

  #clear(): void {
    this.#byName.clear();
    this.#namesByPrefix.clear();
    this.#namesByObject.clear();
    this.compromised.clear();
    this.#sortedNames = undefined;
  }

  #index(version: KeyVersion): void {
    const { name } = version;
    if (!this.#byName.has(name)) {
      this.#sortedNames = undefined;
      for (const prefix of prefixesOf(name)) append(this.#namesByPrefix, prefix, name);
    }
    this.compromised.note(everyObject(version), version.compromisedAt);
    for (const { ckaId, publicKey } of everyObject(version)) {
      const ids = publicKey.length === 0 ? [ckaId] : [ckaId, sha256Text(publicKey)];
      for (const id of ids)
        if (!this.#namesByObject.get(id)?.includes(name)) append(this.#namesByObject, id, name);
    }
  }

  #remember(version: KeyVersion): void {
    this.#index(version);
    const others = this.versions(version.name).filter((known) => known.version !== version.version);
    this.#byName.set(
      version.name,
      [...others, version].sort((one, other) => one.version - other.version),
    );
  }

  #changed(key?: string): void {
    this.#applyHolds(key);
    this.#changes++;
    for (const follower of this.#listeners) follower(key);
  }

  names(): readonly string[] {
    this.#sortedNames ??= [...this.#byName.keys()].sort();
    return this.#sortedNames;
  }

  /** Returns the names that equal `prefix` or lie below it, unsorted. The empty prefix selects all. */
  namesWithin(prefix: string): readonly string[] {
    return this.#namesByPrefix.get(prefix) ?? [];
  }

  /** Returns the versions that have a current or removed replica with this CKA_ID, on any token. */
  withCkaId(ckaId: string): readonly KeyVersion[] {
    return this.#withObject(ckaId, (object) => object.ckaId === ckaId);
  }

  /** Returns the versions that have a current or removed replica with this public key. An empty one matches none. */
  withPublicKey(spki: Uint8Array): readonly KeyVersion[] {
    return this.#withObject(sha256Text(spki), ({ publicKey }) => Buffer.compare(publicKey, spki) === 0);
  }

  /** Like `withPublicKey`, given the public key's SHA-256 in hex. */
  withKeyDigest(digest: string): readonly KeyVersion[] {
    const id = Buffer.from(digest, 'hex').toString('base64url');
    return this.#withObject(id, ({ publicKey }) => sha256Text(publicKey) === id);
  }

  #withObject(id: string, matches: (object: TokenObject) => boolean): readonly KeyVersion[] {
    const names = this.#namesByObject.get(id) ?? [];
    return names
      .toSorted()
      .flatMap((name) => this.versions(name))
      .filter((version) => everyObject(version).some(matches));
  }

  versions(name: string): readonly KeyVersion[] {
    return this.#byName.get(name) ?? [];
  }

  all(): readonly KeyVersion[] {
    return this.names().flatMap((name) => this.versions(name));
  }

  /** Version 0 selects the newest active version, preferring one that supports `algorithm`. */
  find(name: string, version: number, algorithm = ''): KeyVersion | undefined {
    const versions = this.#byName.get(name);
    if (versions === undefined) return undefined;
    if (version !== 0) return versions.findLast((candidate) => candidate.version === version);
    return currentVersion(versions, algorithm);
  }

  /** Returns a version number never used under this name, even by versions that a state restore has lost. */
  async nextNumber(name: string): Promise<number> {
    return Math.max(this.versions(name).at(-1)?.version ?? 0, await this.#store.lostVersion(name)) + 1;
  }

  /** Durable when it resolves. Throws if the version exists or another key owns one of its objects, at any broker. */
  async add(version: KeyVersion): Promise<void> {
    const objects = version.objects.map((object) => ({ ...object, takenOffAt: '' }));
    try {
      await this.#store.insert({ ...version, spec: JSON.stringify(version.spec), objects });
    } catch (error) {
      if (!(await this.#isStored(version))) throw error;
    }
    if (this.#cluster !== undefined) {
      // The version is stored, so this must not throw: the caller would delete its objects.
      await this.reload(version.name).catch(() => undefined);
      if (this.find(version.name, version.version) !== undefined) return;
    }
    this.#remember(version);
    this.#changed(version.name);
  }

  /** Detects an insert whose response was lost. An object has one owner, so a match identifies this version. */
  async #isStored({ name: key, id, objects: [made] }: KeyVersion): Promise<boolean> {
    const rows = await this.#store.all(key).catch(() => []);
    return rows.some(
      ({ name, version, objects }) =>
        `${name}#${version}` === id &&
        objects.some(({ tokenSerial, ckaId }) => tokenSerial === made?.tokenSerial && ckaId === made.ckaId),
    );
  }

  /** Durably marks lost in-service versions as destroyed. Their public keys still verify old signatures. */
  async destroyEarlier({ name, version }: KeyVersion): Promise<void> {
    const earlier = this.versions(name).filter((one) => one.version < version && isInService(one.state));
    await this.changeStates(earlier, 'destroyed');
  }

  /**
   * Changes one key's versions atomically and durably, if those in `unchanged` are still in their given states. After a
   * concurrent change, reloads the catalog and returns undefined.
   */
  async changeStates(
    versions: readonly KeyVersion[],
    to: KeyState,
    unchanged: readonly KeyVersion[] = [],
    during?: RotationStep,
    { stateSince: at = new Date().toISOString(), stateMark }: Partial<StateTime> = {},
  ): Promise<readonly KeyVersion[] | undefined> {
    const [first] = versions;
    if (first === undefined) return [];
    // The store compares the expected states with its own, so it needs the pending restrictions first.
    if ([...this.#unstored].some(([name]) => name === first.name)) await this.#writes.settle();
    const before = this.#changes;
    const rewritesTime = first.state === 'deactivated' && to === 'deactivated';
    const changes = [
      ...versions.map((one) => ({
        version: one.version,
        from: storedState(one),
        // A replica that applied the retirement without `rewritesTime` lacks the mark, and must reach the same result.
        ...(!isRetired(one) && { since: stateStamp(one) }),
        to,
        ...(rewritesTime && { rewritesTime }),
      })),
      ...unchanged.map((one) => ({ version: one.version, from: storedState(one), to: storedState(one) })),
    ];
    const now = versions.map((version) => ({
      ...version,
      state: to,
      stateSince: at,
      stateMark,
      compromisedAt: version.compromisedAt === '' && isCompromised(to) ? at : version.compromisedAt,
    }));
    let isDone: boolean;
    try {
      isDone = await this.#store.changeStates(first.name, changes, { stateSince: at, stateMark }, during);
    } catch (error) {
      // The write may have succeeded even though its response was lost.
      await this.reload();
      isDone = now.every((expected) => {
        const stored = this.find(expected.name, expected.version);
        return stored !== undefined && stateStamp(stored) === stateStamp(expected);
      });
      if (!isDone) throw error;
    }
    // A restriction or a change of replicas may have arrived while the store was being written.
    if (!isDone || this.#cluster !== undefined || this.#changes !== before) {
      await this.reload(first.name);
      return isDone ? now : undefined;
    }
    for (const version of now) {
      // A replica may have been added or removed since the caller read the version.
      const { objects, takenOff } = this.find(version.name, version.version) ?? version;
      this.#remember({ ...version, objects, takenOff });
    }
    this.#changed(first.name);
    return now;
  }

  /**
   * Takes a version out of use at once, then stores that (in the outbox, if a cluster's database is down). Returns the
   * new value, which a peer may have changed first. @throws Failure see `RestrictionWrites.restrict` and `requireCapability`
   */
  async restrict(current: KeyVersion, to: KeyState): Promise<KeyVersion> {
    const { name, version, id } = current;
    const stored = to === 'suspended' && current.state === 'deactivated' ? SUSPENDED_DEACTIVATED : to;
    if (stored === SUSPENDED_DEACTIVATED) {
      requireCapability(this.#cluster, 'suspension of deactivated versions');
    }
    const restriction = [name, version, stored, this.#timeOfRestriction(current, to)] as const;
    const applied = withRestrictions(this.find(name, version) ?? current, [restriction]);
    await this.#writes.restrict({
      about: `key ${id} ${to}`,
      outcome: `${id} is ${to}`,
      apply: () => {
        this.#unstored.add(restriction);
        this.#remember(applied);
        this.#changed(name);
      },
      write: async () => {
        const unlessDown = (error: unknown): void => {
          if (!(error instanceof Failure && error.reason === 'STATE_UNAVAILABLE')) throw error;
        };
        await this.#store.restrict(...restriction).catch(unlessDown);
        this.#unstored.delete(restriction);
        if (this.#cluster !== undefined) await this.reload(name);
      },
    });
    return this.#cluster === undefined ? applied : this.find(name, version)!;
  }

  /** Even under a wrong clock, a theft is never dated before a version that exists: see `exposed-versions.ts`. */
  #timeOfRestriction({ name, purpose }: KeyVersion, to: KeyState): string {
    const now = new Date().toISOString();
    if (purpose !== 'encrypt' || !isCompromised(to)) return now;
    const times = this.versions(name).map(({ createdAt }) => createdAt);
    return [...times, now].sort().at(-1) ?? now;
  }

  /** Durably records a copy of `original`, unless the store refuses; see `KeyRows.addReplica`. */
  async addReplica({ name, version }: KeyVersion, original: TokenObject, tokenSerial: string): Promise<void> {
    const isAdded = await this.#store.addReplica(name, version, original.tokenSerial, tokenSerial);
    if (!isAdded || this.#cluster !== undefined) return this.reload(this.#cluster && name);
    const now = this.find(name, version)!;
    const others = now.objects.filter((object) => object.tokenSerial !== tokenSerial);
    this.#remember({ ...now, objects: [...others, { ...original, tokenSerial, isRestored: true }] });
    this.#changed(name);
  }

  /**
   * Removes a token from the named keys, or from all if `names` is empty. Keeps a last replica, because it is the only
   * record of the key's identity. Idempotent, and durable when it resolves.
   */
  async takeOff(tokenSerial: string, names: readonly string[]): Promise<ReplicaRemoval> {
    const isThere = ({ objects }: KeyVersion): boolean =>
      objects.some((object) => object.tokenSerial === tokenSerial);
    const concerned = this.all().filter(
      (version) => (names.length === 0 || names.includes(version.name)) && isThere(version),
    );
    await this.#store.takeOff(tokenSerial, concerned, new Date().toISOString());
    // The store decides which replica is the last, because another broker may have removed one.
    await this.reload();
    const now = concerned.map(({ name, version }) => this.find(name, version)!);
    return { taken: now.filter((version) => !isThere(version)), kept: now.filter(isThere) };
  }
}

function append(index: Map<string, string[]>, id: string, name: string): void {
  const names = index.get(id);
  if (names === undefined) index.set(id, [name]);
  else names.push(name);
}

export interface ReplicaRemoval {
  readonly taken: readonly KeyVersion[];
  /** Versions whose last replica is on the token. */
  readonly kept: readonly KeyVersion[];
}

/** Returns the version's current and removed replicas. Each of its signatures verifies with one of them. */
export function everyObject(version: KeyVersion): readonly TokenObject[] {
  return version.takenOff.length === 0 ? version.objects : [...version.objects, ...version.takenOff];
}

/** Returns the objects that the version was created with, ignoring later removals and restores. */
export function originalObjects(version: KeyVersion): readonly TokenObject[] {
  return everyObject(version).filter(({ isRestored }) => isRestored !== true);
}

/** Key change entries include these as `settings`, so that recovery can update a state that is older than the log. */
export function settingsOf(one: KeyVersion): { readonly [name: string]: EntryValue } {
  const { version, state, verify, decryptOnly, rawSigning } = one;
  const mark = isSuspendedDeactivated(one) && { deactivated: true };
  return { version, state, ...mark, verify, decryptOnly, rawSigning };
}

/** Returns the canonical JSON that approvals are bound to. A different key or setting needs a new approval. */
export function catalogEntryOf(version: KeyVersion): string {
  let entry = catalogEntries.get(version);
  if (entry === undefined) {
    entry = makeCatalogEntry(version);
    catalogEntries.set(version, entry);
  }
  return entry;
}

/** Safe to cache, because a `KeyVersion` is immutable. */
const catalogEntries = new WeakMap<KeyVersion, string>();

function makeCatalogEntry(entry: KeyVersion): string {
  const { name, version, purpose, algorithms, spec, provenance, verify, rawSigning, decryptOnly, ...others } =
    entry;
  // Omitted: the id repeats the name, the creation time is irrelevant, and every use checks the state.
  const {
    id: _name,
    createdAt: _then,
    state: _now,
    stateSince: _since,
    stateMark: _how,
    hold: _hold,
    compromisedAt: _lost,
    ...held
  } = others;
  // Omitted: removing or restoring a replica neither changes nor widens the approved request. See `originalObjects`.
  const { objects: _here, takenOff: _gone, madeWith: _count, extraUsages, ...rest } = held;
  // Fails to compile until each new `KeyVersion` field is either included in approvals or omitted above.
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
    // Included only when true, so that approvals from before this field existed stay valid.
    ...(decryptOnly ? { decryptOnly } : {}),
    ...(extraUsages === undefined ? {} : { extraUsages: [...extraUsages] }),
    // Sort, because creation order and store order can differ and a restart must not invalidate an approval.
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

export function publishKey(spki: Uint8Array, algorithms: readonly Algorithm[]): PublishedKey {
  const key = createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' });
  const jwk = jwkOfPublicKey(key) as Record<string, string>;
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

/** Cached, because every JWT needs it and parsing a key costs more than signing. Do not mutate `spki`. */
export function kidOf(spki: Uint8Array): string {
  return KIDS.get(spki) ?? KIDS.set(spki, publishKey(spki, []).kid).get(spki)!;
}
