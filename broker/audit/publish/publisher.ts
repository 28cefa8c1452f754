/** Publishes durable entries as tiles, entry bundles, a tree head and a checkpoint, and reads those files back. */

import { SerialWork } from '../../base/serial-work.ts';
import { formatTreeHead, type TreeHead } from '../tlog/checkpoint.ts';
import { TlogError } from '../tlog/hash.ts';
import { parseVerifierKey } from '../tlog/note.ts';
import { PRUNED, type Pruned } from '../tlog/pruned.ts';
import { requireTile } from '../tlog/published.ts';
import {
  bundlePrefix,
  parseTilePath,
  splitBundle,
  TILE_WIDTH,
  type TileName,
  tilePath,
  tileWidth,
} from '../tlog/tile.ts';
import type { HashTile, TreeEdge } from '../tlog/tree-edge.ts';
import { AtomicFileWriter, type FileToWrite, parentOf } from '../write/atomic-files.ts';
import type { Batch } from '../write/batch.ts';
import { encodeBatch } from '../write/segment.ts';
import { readIfPresent, type Storage } from '../write/storage.ts';
import { Backlog } from './backlog.ts';
import { PrunedPrefix } from './pruned-prefix.ts';
import { type CheckpointSigner, signNote } from './signers.ts';

export interface SignedCheckpoint {
  readonly note: string;
  readonly treeSize: number;
}

/** The published state left by a previous run. */
export interface Published {
  readonly edge: TreeEdge;
  /** The partial entry bundle. */
  readonly bundle: Uint8Array;
  readonly checkpoint: SignedCheckpoint | undefined;
  /** Paths of partial tiles that may still be on disk. */
  readonly partials: readonly string[];
  readonly pruned?: Pruned | undefined;
}

interface PublisherOptions {
  readonly storage: Storage;
  readonly origin: string;
  /** Called when a publication starts. The next `onPublished` refers to the most recent call. */
  readonly onPublishing: () => void;
  /** Called when the first `treeSize` entries are in published tiles. */
  readonly onPublished: (treeSize: number) => Promise<void>;
  /** Rejects if the directory is no longer safe to publish to. */
  readonly checkDirectory?: () => Promise<void>;
  /** Called when a checkpoint for this tree is durable. */
  readonly onSigned: (tree: Pick<TreeHead, 'treeSize' | 'rootHash'>) => void;
  readonly onWarning: (message: string, error: unknown) => void;
}

export const TREE_HEAD = 'treehead';
export const CHECKPOINT = 'checkpoint';
// Entries to hash into tiles before yielding to the event loop. Takes about a millisecond.
const ENTRIES_PER_TURN = 1024;

/**
 * Publishes durable entries in the C2SP tlog-tiles format: entry bundles, hash tiles and a signed checkpoint.
 *
 * It syncs the tiles, then their directories, then the tree head, and only then signs. The log therefore never signs a
 * tree that it could lose (see c2sp.org/tlog-checkpoint). Each file is written under a temporary name, synced and
 * renamed, so a crash leaves either the old or the new version. If a write fails, the in-memory state is unchanged and
 * the next attempt starts from the same tree.
 */
export class Publisher {
  readonly pruned: PrunedPrefix;
  /** Writes files in the log directory. Fails after `stop`. */
  readonly files: AtomicFileWriter;
  readonly #options: PublisherOptions;
  #edge: TreeEdge;
  #bundle: Uint8Array;
  #checkpoint: SignedCheckpoint | undefined;
  #signers: readonly CheckpointSigner[] = [];
  /** Entries from leaf index `treeSize` onwards. */
  readonly #backlog = new Backlog();
  /** Leaf index of an entry that was added out of order. Once set, publishing stops permanently. */
  #misplaced: number | undefined;
  #taken = Promise.withResolvers<void>();
  #partials: Set<string>;
  #checkpointPartials: ReadonlySet<string> = new Set();
  #queued: Promise<void> | undefined;
  readonly #work = new SerialWork();
  #isStopped = false;

  constructor(published: Published, options: PublisherOptions) {
    this.#options = options;
    this.pruned = new PrunedPrefix(published.pruned);
    this.files = new AtomicFileWriter(options.storage, () => this.#requireRunning());
    this.#edge = published.edge;
    this.#bundle = published.bundle;
    this.#checkpoint = published.checkpoint;
    this.#partials = new Set(published.partials);
    this.#checkpointPartials = partialsOf(published.checkpoint?.treeSize ?? 0);
  }

  get origin(): string {
    return this.#options.origin;
  }

  get treeSize(): number {
    return this.#edge.size;
  }

  get prunedBefore(): number {
    return this.pruned.size;
  }

  get checkpoint(): SignedCheckpoint | undefined {
    return this.#checkpoint;
  }

  /** Size of the durable, unpublished entries, which are held in memory. */
  get waitingBytes(): number {
    return this.#backlog.bytes;
  }

  whenPublished(): Promise<void> {
    return this.#taken.promise;
  }

  get durableSize(): number {
    return this.treeSize + this.#backlog.size;
  }

  get hasWork(): boolean {
    return this.#backlog.size > 0 || this.#lacksCheckpoint;
  }

  get #lacksCheckpoint(): boolean {
    return this.#signers.length > 0 && this.treeSize > 0 && this.#checkpoint?.treeSize !== this.treeSize;
  }

  /** @throws TlogError if a key's name is not this log's origin */
  setSigners(signers: readonly CheckpointSigner[]): void {
    if (signers.some(({ verifierKey }) => parseVerifierKey(verifierKey).name !== this.#options.origin))
      throw new TlogError('the name of a log key must equal the origin of the log');
    this.#signers = signers;
  }

  /** Returns the root hash that the tree will have at `size`, which must be between `treeSize` and `durableSize`. */
  pendingRootAt(size: number): Uint8Array {
    const edge = this.#edge.clone();
    for (let i = 0; i < this.#backlog.size && edge.size < size; i++)
      edge.append(this.#backlog.hash(i), () => undefined);
    return edge.root();
  }

  /** Adds a batch of durable entries. Batches must arrive in order. */
  add(batch: Batch): void {
    if (batch.firstLeaf !== this.durableSize) this.#misplaced ??= batch.firstLeaf;
    this.#backlog.add(batch);
  }

  /** Publishes and signs all entries added before the call. Rejects if writing or signing fails. */
  publish(): Promise<void> {
    this.#queued ??= this.#work.enqueue(async () => {
      this.#queued = undefined;
      await this.#extend();
      await this.#sign();
    });
    return this.#queued;
  }

  /** Prevents further writes, because another process may now own the log. Waits for work in progress. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#work.settled();
  }

  #requireRunning(): void {
    if (this.#isStopped) throw new Error('the audit log is closed');
  }

  async #extend(): Promise<void> {
    const backlog = this.#backlog;
    const count = backlog.size;
    if (count === 0) return;
    if (this.#misplaced !== undefined) throw new TlogError(`entry ${this.#misplaced} is out of order`);
    this.#options.onPublishing();
    await this.#options.checkDirectory?.();
    const edge = this.#edge.clone();
    const files: FileToWrite[] = [];
    const addTile = (tile: HashTile): void => {
      files.push({ path: tilePath(tile), bytes: tile.bytes });
    };
    let begun = this.#bundle;
    let from = 0;
    for (let i = 0; i < count; i++) {
      edge.append(backlog.hash(i), addTile);
      if (edge.size % TILE_WIDTH !== 0) continue;
      const lent = backlog.bundled(from, i + 1);
      files.push({
        path: tilePath({ level: 'entries', index: edge.size / TILE_WIDTH - 1, width: TILE_WIDTH }),
        bytes: begun.length === 0 ? lent : Buffer.concat([begun, lent]),
      });
      begun = new Uint8Array(0);
      from = i + 1;
      if (edge.size % ENTRIES_PER_TURN === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    const rest = Buffer.concat([begun, backlog.bundled(from, count)]);
    const width = edge.size % TILE_WIDTH;
    if (width > 0) {
      files.push({
        path: tilePath({ level: 'entries', index: Math.floor(edge.size / TILE_WIDTH), width }),
        bytes: rest,
      });
    }
    for (const tile of edge.partialTiles()) addTile(tile);

    await this.files.write(files);
    // Check again: if an older copy replaced the directory in the meantime, a new tree head would hide that.
    await this.#options.checkDirectory?.();
    const head = formatTreeHead({ origin: this.#options.origin, treeSize: edge.size, rootHash: edge.root() });
    await this.files.write([{ path: TREE_HEAD, bytes: Buffer.from(head) }]);

    this.#edge = edge;
    this.#bundle = rest;
    // The borrowed views are no longer in use, because `write` settles only after all its files do.
    backlog.drop(count);
    this.#taken.resolve();
    this.#taken = Promise.withResolvers();
    await this.#removeOldPartials();
    await this.#options.onPublished(edge.size);
  }

  async #sign(): Promise<void> {
    if (!this.#lacksCheckpoint) return;
    const treeSize = this.treeSize;
    const rootHash = this.#edge.root();
    const text = formatTreeHead({ origin: this.#options.origin, treeSize, rootHash });
    this.#requireRunning();
    const note = await signNote(text, this.#signers);
    await this.files.write([{ path: CHECKPOINT, bytes: Buffer.from(note) }]);
    this.#checkpoint = { note, treeSize };
    this.#checkpointPartials = partialsOf(treeSize);
    this.#options.onSigned({ treeSize, rootHash });
    await this.#removeOldPartials();
  }

  /** Keeps the partial tiles of the latest tree and the latest checkpoint. Leftover tiles are harmless. */
  async #removeOldPartials(): Promise<void> {
    const needed = partialsOf(this.treeSize);
    for (const path of this.#partials) {
      if (needed.has(path) || this.#checkpointPartials.has(path)) continue;
      try {
        await this.#options.storage.remove(path);
        this.#partials.delete(path);
        if (this.files.compression !== undefined) await this.#removeIfFinished(parentOf(path), needed);
      } catch (error) {
        this.#options.onWarning(`cannot remove ${path}`, error);
      }
    }
    for (const path of needed) this.#partials.add(path);
  }

  /** The two empty `.p` directories of a full bundle would take 32 bytes per entry, a tenth of a compressed log. */
  async #removeIfFinished(directory: string, needed: ReadonlySet<string>): Promise<void> {
    const { storage } = this.#options;
    if ([...needed, ...this.#partials].some((path) => parentOf(path) === directory)) return;
    if ((await storage.list(directory)).length === 0) await storage.removeDirectory(directory);
  }

  /** Returns the hashes in a tile of the published tree. @throws TlogError if the tree has no such tile */
  async readTile(level: number, index: number): Promise<Uint8Array> {
    const width = tileWidth(this.treeSize, level, index);
    if (width === 0) throw new TlogError('the tree has no such tile');
    return this.#edge.unfinishedTile(level, index) ?? (await this.#published({ level, index, width }));
  }

  /** Returns the entries in a published entry bundle, which may be partial. Empty if the tree has no such bundle. */
  async readEntries(bundleIndex: number): Promise<Uint8Array[]> {
    return splitBundle(await this.#readBundle(bundleIndex));
  }

  async #readBundle(index: number): Promise<Uint8Array> {
    const width = tileWidth(this.treeSize, 0, index);
    if (width === 0) return new Uint8Array(0);
    if (width < TILE_WIDTH) return this.#bundle;
    const isPruned = (): boolean => index * TILE_WIDTH < this.prunedBefore;
    try {
      if (!isPruned()) return await this.#published({ level: 'entries', index, width });
    } catch (error) {
      if (!isPruned()) throw error;
    }
    return await this.pruned.bundle(index, await this.readTile(0, index));
  }

  /** @throws MissingError if the file was deleted; TlogError */
  async #published(name: TileName): Promise<Uint8Array> {
    const { storage } = this.#options;
    return await requireTile({ read: (path) => readIfPresent(storage, path) }, name);
  }

  unpublishedEntries(from: number, to: number = this.durableSize): Uint8Array[] {
    return this.#backlog.entries(from - this.treeSize, to - this.treeSize);
  }

  /** See `STATE_FILES.rescuedEntries`. Even an empty segment records the log's minimum size. */
  unpublishedSegment(): Uint8Array {
    return encodeBatch(this.treeSize, this.#backlog.size, [this.#backlog.bundled()]);
  }

  /** Takes a C2SP path and serves partial tiles of any width. @throws MissingError for a deleted file; TlogError */
  async readPublished(path: string): Promise<Uint8Array | undefined> {
    if (path === CHECKPOINT)
      return this.#checkpoint === undefined ? undefined : Buffer.from(this.#checkpoint.note);
    if (path === TREE_HEAD) {
      const rootHash = this.#edge.root();
      return Buffer.from(formatTreeHead({ origin: this.#options.origin, treeSize: this.treeSize, rootHash }));
    }
    if (path === PRUNED) return this.pruned.current?.bytes;
    const name = parseTilePath(path);
    if (name === undefined) return undefined;
    if (name.level === 'entries' && name.index * TILE_WIDTH < this.prunedBefore) return undefined;
    const level = name.level === 'entries' ? 0 : name.level;
    if (tileWidth(this.treeSize, level, name.index) < name.width) return undefined;
    if (name.level === 'entries') return bundlePrefix(await this.#readBundle(name.index), name.width);
    return (await this.readTile(name.level, name.index)).subarray(0, name.width * 32);
  }
}

export function partialsOf(treeSize: number): Set<string> {
  const paths = new Set<string>();
  for (let level = 0; level < 7; level++) {
    const nodes = Math.floor(treeSize / TILE_WIDTH ** level);
    const width = nodes % TILE_WIDTH;
    if (width === 0) continue;
    const index = Math.floor(nodes / TILE_WIDTH);
    paths.add(tilePath({ level, index, width }));
    if (level === 0) paths.add(tilePath({ level: 'entries', index, width }));
  }
  return paths;
}
