/** Enforces the AES-GCM encryption limit for random IVs, and detects repeated IVs. */

import { BoundedMap } from '../../policy/names/bounded-map.ts';
import { SerialWork } from '../base/serial-work.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import type { EncryptionRows, EncryptionStore } from '../state/tables/encryption-rows.ts';
import { isUsableIv } from './ciphertext.ts';
import type { EncryptionBlock, PendingReservations } from './pending-reservations.ts';

/** NIST SP 800-38D, section 8.3: at most 2^32 invocations per key with random 96-bit IVs. */
export const MAX_ENCRYPTIONS = 2 ** 32;
export const WARN_ENCRYPTIONS = 2 ** 31;
const BLOCK = 65_536;
/** Each restart wastes a block, so the first is small enough that a crash loop does not exhaust keys. */
const FIRST_BLOCK = 4096;
/** The most that one member reserves of a version without the database: a first block for each of 64 starts. */
const MAX_PENDING = 64 * FIRST_BLOCK;
/** Leaves room for the pending blocks of 64 members, including those whose disks are lost before they send them. */
const CLUSTER_LIMIT = MAX_ENCRYPTIONS - 64 * MAX_PENDING;

/** Counts attempts per version on all tokens. Blocks are reserved durably before use, so a crash never undercounts. */
export class EncryptionCounter {
  readonly #store: EncryptionStore;
  readonly #onWarning: (keyId: string, reserved: number) => void;
  /** Unused counts in the blocks that this broker has reserved. */
  readonly #left = new Map<string, number>();
  /** Reservations in progress, shared by concurrent callers. */
  readonly #reserving = new Map<string, Promise<void>>();
  /** Encryptions since the last `mark`. */
  readonly #taken = new Map<string, { readonly name: string; readonly version: number; count: number }>();
  /** Versions with no capacity for another block. */
  readonly #exhausted = new Set<string>();
  #cluster: Pick<Cluster, 'writeBlockedReason'> | undefined;
  #pending: PendingReservations | undefined;
  readonly #localReservations = new SerialWork();

  constructor(store: EncryptionStore, onWarning: (keyId: string, reserved: number) => void) {
    this.#store = store;
    this.#onWarning = onWarning;
  }

  /** Enables cluster mode, which reserves blocks early so that requests need no database until those run out. */
  share(cluster: Pick<Cluster, 'writeBlockedReason'>, pending?: PendingReservations): void {
    this.#pending = pending;
    this.#cluster = cluster;
    this.#taken.clear();
  }

  /** In a cluster, reserves a small block in advance for a version that may encrypt. */
  expect(name: string, version: number): void {
    const id = `${name}#${version}`;
    if (!this.#left.has(id)) this.#reserveAhead(id, name, version, FIRST_BLOCK);
  }

  /** Adds the locally reserved blocks to the cluster's counts. They may have been used, so no limit applies. */
  async sendPending(): Promise<void> {
    await this.#pending?.send((block) => this.#count(block, Number.MAX_SAFE_INTEGER));
  }

  reserved(name: string, version: number): Promise<number> {
    return this.#store.reserved(name, version);
  }

  /**
   * Counts one encryption. A caller that waited for the store must recheck that the use is still allowed, as
   * `GuardedToken` does. @throws Failure KEY_UNUSABLE at the key's limit; errors from the store
   */
  async take(name: string, version: number): Promise<void> {
    const id = `${name}#${version}`;
    // Loop, because other waiters may exhaust the new block.
    for (;;) {
      const left = this.#left.get(id) ?? 0;
      if (left > 0) {
        this.#left.set(id, left - 1);
        if (this.#cluster !== undefined && left <= BLOCK / 2) this.#reserveAhead(id, name, version, BLOCK);
        break;
      }
      await this.#refill(id, name, version);
    }
    // A standalone broker counts actual uses, for recovery from the audit log. A cluster relies on the journal.
    if (this.#cluster !== undefined) return;
    const taken = this.#taken.get(id);
    if (taken === undefined) this.#taken.set(id, { name, version, count: 1 });
    else taken.count += 1;
  }

  async #refill(id: string, name: string, version: number): Promise<void> {
    try {
      await this.#nextBlock(id, name, version, BLOCK);
    } catch (error) {
      const isOutage = error instanceof Failure && error.reason === 'STATE_UNAVAILABLE';
      if (!isOutage) throw error;
      await this.#localReservations.enqueue(() => this.#reserveLocally(id, name, version), id);
      if ((this.#left.get(id) ?? 0) === 0) throw error;
    }
  }

  /** Gives a member that started without the database the first block that `expect` could not reserve. */
  async #reserveLocally(id: string, name: string, version: number): Promise<void> {
    if (this.#pending === undefined) return;
    if (this.#left.has(id)) return;
    // The replica may be stale, so stay far from the limit.
    if ((await this.reserved(name, version)) >= WARN_ENCRYPTIONS) return;
    const isStored = await this.#pending.add({ name, version, count: FIRST_BLOCK }, MAX_PENDING);
    if (isStored) this.#left.set(id, (this.#left.get(id) ?? 0) + FIRST_BLOCK);
  }

  #reserveAhead(id: string, name: string, version: number, size: number): void {
    if (this.#cluster?.writeBlockedReason !== undefined || this.#reserving.has(id) || this.#exhausted.has(id))
      return;
    // Ignore a failure here. `take` retries when the block runs out and reports the error.
    void Promise.allSettled([this.#nextBlock(id, name, version, size)]);
  }

  #nextBlock(id: string, name: string, version: number, size: number): Promise<void> {
    let coming = this.#reserving.get(id);
    if (coming === undefined) {
      coming = this.#reserve(id, name, version, size).finally(() => this.#reserving.delete(id));
      this.#reserving.set(id, coming);
    }
    return coming;
  }

  async #reserve(id: string, name: string, version: number, size: number): Promise<void> {
    const limit = this.#cluster === undefined ? MAX_ENCRYPTIONS : CLUSTER_LIMIT;
    await this.#count({ name, version, count: size }, limit);
    this.#left.set(id, (this.#left.get(id) ?? 0) + size);
  }

  async #count({ name, version, count }: EncryptionBlock, limit: number): Promise<void> {
    const id = `${name}#${version}`;
    const reserved = await this.#store.reserve(name, version, count, limit);
    if (reserved === undefined) {
      this.#exhausted.add(id);
      throw new Failure(
        'KEY_UNUSABLE',
        'the key has made the 2^32 encryptions that AES-GCM allows: create a new version',
        { because: 'key-exhausted' },
      );
    }
    if (reserved - count < WARN_ENCRYPTIONS && reserved >= WARN_ENCRYPTIONS) this.#onWarning(id, reserved);
  }

  /**
   * Stores the number of encryptions so far, whose audit entries may still be pending. Call it in the transaction that
   * records the log's size, and call the result once that is durable.
   */
  mark(rows: Pick<EncryptionRows, 'addUsed'>): () => void {
    const taken = [...this.#taken.values()];
    for (const { name, version, count } of taken) rows.addUsed(name, version, count);
    const counted = taken.map(({ count }) => count);
    return () => {
      for (const [i, one] of taken.entries()) {
        one.count -= counted[i]!;
        if (one.count === 0) this.#taken.delete(`${one.name}#${one.version}`);
      }
    };
  }
}

/**
 * A zero or repeated IV means that the generator is broken, so the token is removed from service before it exposes a
 * second message. The oldest IVs, across all keys, are evicted first.
 */
export class RecentIvs {
  readonly #seen: BoundedMap<string, true>;

  constructor(limit = 131_072) {
    this.#seen = new BoundedMap(limit);
  }

  /** Records the IV. Returns false if it must not be used. */
  admit(keyId: string, iv: Uint8Array): boolean {
    if (!isUsableIv(iv)) return false;
    const text = `${keyId} ${Buffer.from(iv.buffer, iv.byteOffset, iv.byteLength).toString('latin1')}`;
    if (this.#seen.has(text)) return false;
    this.#seen.set(text, true);
    return true;
  }
}
