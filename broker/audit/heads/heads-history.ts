/** Reconstructs the chain heads at any published tree size from the nearest earlier snapshot and later entries. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { SerialWork } from '../../base/serial-work.ts';
import { equalHashes, HASH_BYTES, leafHash, TlogError } from '../tlog/hash.ts';
import { readFields } from '../tlog/heads/chains.ts';
import type { SubjectHead } from '../tlog/heads/heads-map.ts';
import { lastUseAfter } from '../tlog/heads/last-use.ts';
import {
  formatSnapshot,
  parseSnapshot,
  parseSnapshotPath,
  SNAPSHOTS,
  snapshotPath,
} from '../tlog/heads/snapshot.ts';
import { SubjectHeads } from '../tlog/heads/subject-heads.ts';
import { requireTile } from '../tlog/published.ts';
import { splitBundle, splitTile, TILE_WIDTH, tileWidth } from '../tlog/tile.ts';
import { readIfPresent, type Storage } from '../write/storage.ts';

const UNFINISHED = `${SNAPSHOTS}/new`;
const MIN_ENTRIES_APART = 16_384;
// A head is about a fifth of the size of an entry, so snapshots add at most 5% to the log.
const ENTRIES_APART_PER_SUBJECT = 4;

export function isSnapshotDue(entriesSinceLast: number, subjects: number): boolean {
  return entriesSinceLast >= Math.max(MIN_ENTRIES_APART, ENTRIES_APART_PER_SUBJECT * subjects);
}

/** Falls back to the previous snapshot if one is missing, damaged or from a different history of the log. */
export class HeadsHistory {
  readonly #storage: Storage;
  readonly #warn: (message: string, error: unknown) => void;
  readonly #writing = new SerialWork();
  #newestSize = 0;
  #isStopped = false;

  constructor(storage: Storage, onWarning?: (message: string, error: unknown) => void) {
    this.#storage = storage;
    this.#warn = onWarning ?? (() => undefined);
  }

  /** The largest tree size for which a snapshot was read or a write was attempted. */
  get newestSize(): number {
    return this.#newestSize;
  }

  /** Also writes missing snapshots. `size` must be published. @throws TlogError for missing or modified entries */
  async headsAt(size: number, signal?: AbortSignal): Promise<SubjectHeads> {
    const { heads, size: from } = await this.#nearest(size);
    for (let leaf = from, saved = from; leaf < size;) {
      signal?.throwIfAborted();
      const index = Math.floor(leaf / TILE_WIDTH);
      const entries = splitBundle(await this.#tile('entries', index, size));
      const hashes = splitTile(await this.#tile(0, index, size), entries.length);
      for (let i = leaf % TILE_WIDTH; i < entries.length; i++, leaf++) {
        const fields = readFields(entries[i]!);
        if (fields === undefined || !equalHashes(leafHash(entries[i]!), hashes[i]!))
          throw new TlogError(`entry ${leaf} is not the one that was logged`);
        const lastUse = lastUseAfter(fields, leaf);
        heads.set({ subject: fields.subject, seq: fields.seq, head: base64url(hashes[i]!), leaf, lastUse });
      }
      if (!isSnapshotDue(leaf - saved, heads.subjects)) continue;
      await this.save(leaf, heads.all());
      saved = leaf;
    }
    return heads;
  }

  /** Writes a snapshot. Never rejects, because the snapshot is only a cache while its entries still exist. */
  async save(size: number, heads: readonly SubjectHead[]): Promise<void> {
    await this.#write(size, heads).catch((error) =>
      this.#warn(`${snapshotPath(size)} cannot be written`, error),
    );
  }

  /** Writes a snapshot at `size`, so that earlier entries can be pruned. @throws TlogError, StorageError */
  async saveSnapshotAt(size: number): Promise<void> {
    await this.#write(size, (await this.headsAt(size)).all());
  }

  /** Deletes the snapshots before `size`. Call it after pruning the entries before `size`. @throws StorageError */
  async removeBefore(size: number): Promise<void> {
    for (const found of await this.#sizes())
      if (found < size) await this.#storage.remove(snapshotPath(found));
  }

  readSnapshot(size: number): Promise<Uint8Array | undefined> {
    return readIfPresent(this.#storage, snapshotPath(size));
  }

  /** Prevents further snapshot writes, because another broker process may now own the log. */
  stop(): void {
    this.#isStopped = true;
  }

  #requireRunning(): void {
    if (this.#isStopped) throw new Error('the audit log is closed');
  }

  #write(size: number, heads: readonly SubjectHead[]): Promise<void> {
    const storage = this.#storage;
    this.#newestSize = Math.max(this.#newestSize, size);
    return this.#writing.enqueue(async () => {
      this.#requireRunning();
      await storage.remove(UNFINISHED);
      const file = await storage.create(UNFINISHED);
      try {
        for (const line of formatSnapshot(size, heads)) await file.append(line);
        await file.sync();
      } finally {
        await file.close();
      }
      this.#requireRunning();
      await storage.rename(UNFINISHED, snapshotPath(size));
      await storage.syncDirectory(SNAPSHOTS);
    });
  }

  /** Largest first. */
  async #sizes(): Promise<number[]> {
    const names = await this.#storage.list(SNAPSHOTS);
    return names.flatMap((name) => parseSnapshotPath(`${SNAPSHOTS}/${name}`) ?? []).sort((a, b) => b - a);
  }

  async #nearest(atMost: number): Promise<{ heads: SubjectHeads; size: number }> {
    for (const size of await this.#sizes()) {
      if (size > atMost || size === 0) continue;
      try {
        const heads = await this.#load(size);
        this.#newestSize = Math.max(this.#newestSize, size);
        return { heads, size };
      } catch (error) {
        if (!(error instanceof TlogError)) throw error;
        this.#warn(`ignoring ${snapshotPath(size)}: rebuilding the chain heads from earlier entries`, error);
      }
    }
    return { heads: new SubjectHeads(), size: 0 };
  }

  async #load(size: number): Promise<SubjectHeads> {
    const heads = new SubjectHeads();
    let lastHash: string | undefined;
    for (const line of parseSnapshot(size, (await this.readSnapshot(size)) ?? new Uint8Array())) {
      if (heads.subjects > 0) await nextTurn();
      for (const head of line) heads.set(head);
      lastHash ??= line.find(({ leaf }) => leaf === size - 1)?.head;
    }
    // Entries are salted, so a log that was rolled back and has grown again has a different hash at this index.
    const hashes = await this.#tile(0, Math.floor((size - 1) / TILE_WIDTH), size);
    if (base64url(hashes.subarray(-HASH_BYTES)) !== lastHash)
      throw new TlogError('it belongs to a different history of the log');
    return heads;
  }

  #tile(level: 0 | 'entries', index: number, size: number): Promise<Uint8Array> {
    return requireTile(
      { read: (path) => readIfPresent(this.#storage, path), list: (path) => this.#storage.list(path) },
      { level, index, width: tileWidth(size, 0, index) },
    );
  }
}

function base64url(hash: Uint8Array): string {
  return Buffer.from(hash).toString('base64url');
}
