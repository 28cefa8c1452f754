/** Counts how often each AES-GCM key has encrypted, because random IVs run out. */

import { Failure } from '../common/errors/failure.ts';
import type { Cluster } from '../state/cluster/cluster.ts';
import type { EncryptionRows, EncryptionStore } from '../state/tables/encryption-rows.ts';
import { IV_BYTES } from './ciphertext.ts';

/** NIST SP 800-38D, section 8.3: at most 2^32 invocations a key with random 96-bit IVs. */
export const MAX_ENCRYPTIONS = 2 ** 32;
export const WARN_ENCRYPTIONS = 2 ** 31;
const BLOCK = 65_536;
/** For a key that this broker has not used yet. Every start loses one: a broker that keeps crashing is not to use keys up. */
const FIRST_BLOCK = 4096;

/**
 * How often each AES-GCM key version has encrypted, over all tokens. Reserved durably in blocks before a token is
 * asked: a crash loses the rest of a block, never a use. Attempts count, whatever came of them.
 */
export class EncryptionCounter {
  readonly #store: EncryptionStore;
  readonly #onWarning: (keyId: string, reserved: number) => void;
  /** Of the blocks that are this broker's: what is in here nobody else uses. */
  readonly #left = new Map<string, number>();
  /** Blocks that are being reserved: whoever finds none left waits for the same one. */
  readonly #coming = new Map<string, Promise<void>>();
  /** Since `mark` was called last. */
  readonly #taken = new Map<string, { readonly name: string; readonly version: number; count: number }>();
  /** Have no room for another block. */
  readonly #full = new Set<string>();
  #cluster: Pick<Cluster, 'obstacle'> | undefined;

  constructor(store: EncryptionStore, onWarning: (keyId: string, reserved: number) => void) {
    this.#store = store;
    this.#onWarning = onWarning;
  }

  /** From now on blocks are reserved before they are needed: no request waits for the database, or needs it while one lasts. */
  share(cluster: Pick<Cluster, 'obstacle'>): void {
    this.#cluster = cluster;
    this.#taken.clear();
  }

  /** In a cluster: has a small block in hand for a version that may be asked to encrypt. */
  expect(name: string, version: number): void {
    const id = `${name}#${version}`;
    if (!this.#left.has(id)) this.#reserveAhead(id, name, version, FIRST_BLOCK);
  }

  reserved(name: string, version: number): Promise<number> {
    return this.#store.reserved(name, version);
  }

  /**
   * Counts one more, from memory as long as a block lasts. Who waited for the store looks again whether the use stands:
   * `GuardedToken` does.
   *
   * @throws Failure KEY_UNUSABLE when the key has made all the encryptions that it may; what the store throws
   */
  async take(name: string, version: number): Promise<void> {
    const id = `${name}#${version}`;
    // Again after each block: others who waited for it may have used it up.
    for (;;) {
      const left = this.#left.get(id) ?? 0;
      if (left > 0) {
        this.#left.set(id, left - 1);
        if (this.#cluster !== undefined && left <= BLOCK / 2) this.#reserveAhead(id, name, version, BLOCK);
        break;
      }
      await this.#nextBlock(id, name, version, BLOCK);
    }
    // What was made is counted so that one log can put an older state right. In a cluster the journal does that.
    if (this.#cluster !== undefined) return;
    const taken = this.#taken.get(id);
    if (taken === undefined) this.#taken.set(id, { name, version, count: 1 });
    else taken.count += 1;
  }

  #reserveAhead(id: string, name: string, version: number, size: number): void {
    if (this.#cluster?.obstacle !== undefined || this.#coming.has(id) || this.#full.has(id)) return;
    // Whoever finds nothing left asks again, and is told why it fails.
    void Promise.allSettled([this.#nextBlock(id, name, version, size)]);
  }

  #nextBlock(id: string, name: string, version: number, size: number): Promise<void> {
    let coming = this.#coming.get(id);
    if (coming === undefined) {
      coming = this.#reserve(id, name, version, size).finally(() => this.#coming.delete(id));
      this.#coming.set(id, coming);
    }
    return coming;
  }

  async #reserve(id: string, name: string, version: number, size: number): Promise<void> {
    const reserved = await this.#store.reserve(name, version, size, MAX_ENCRYPTIONS);
    if (reserved === undefined) {
      this.#full.add(id);
      throw new Failure(
        'KEY_UNUSABLE',
        'the key has made the 2^32 encryptions that AES-GCM allows: create a new version',
      );
    }
    if (reserved - size < WARN_ENCRYPTIONS && reserved >= WARN_ENCRYPTIONS) this.#onWarning(id, reserved);
    this.#left.set(id, (this.#left.get(id) ?? 0) + size);
  }

  /**
   * Writes how many were made until now, entries of which are among those that the log has by now or follow. Belongs into a
   * transaction with the mark of how many entries that are.
   *
   * @returns to be called when the transaction is durable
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
 * IVs that key versions have used lately. They are random: one that is zero or comes back means a broken generator,
 * and the token leaves service before a second message is lost with it. The oldest are forgotten, of all keys
 * together.
 */
export class RecentIvs {
  readonly #seen = new Set<string>();
  readonly #limit: number;

  constructor(limit = 131_072) {
    this.#limit = limit;
  }

  /** False when it must not be used. */
  admit(keyId: string, iv: Uint8Array): boolean {
    // Of another length it could not be found again in the ciphertext, which would open today and never after.
    if (iv.length !== IV_BYTES || iv.every((byte) => byte === 0)) return false;
    const text = `${keyId} ${Buffer.from(iv.buffer, iv.byteOffset, iv.byteLength).toString('latin1')}`;
    if (this.#seen.has(text)) return false;
    this.#seen.add(text);
    if (this.#seen.size > this.#limit) {
      for (const oldest of this.#seen) {
        this.#seen.delete(oldest);
        break;
      }
    }
    return true;
  }
}
