/** Makes tiles, entry bundles, tree head and checkpoint out of durable entries, and reads them back. */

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
import type { Batch } from '../write/batch.ts';
import { encodeBatch } from '../write/segment.ts';
import { readIfPresent, type Storage } from '../write/storage.ts';
import { type WholeFile, WholeFiles } from '../write/whole-files.ts';
import { Backlog } from './backlog.ts';
import { PrunedPrefix } from './pruned-prefix.ts';
import { type CheckpointSigner, signNote } from './signers.ts';

export interface SignedCheckpoint {
  /** The signed note. */
  readonly note: string;
  readonly treeSize: number;
}

/** What an earlier run published. */
export interface Published {
  readonly edge: TreeEdge;
  /** The unfinished entry bundle. */
  readonly bundle: Uint8Array;
  readonly checkpoint: SignedCheckpoint | undefined;
  /** Partial tiles that may lie about. */
  readonly partials: readonly string[];
  readonly pruned?: Pruned | undefined;
}

interface PublisherOptions {
  readonly storage: Storage;
  readonly origin: string;
  /** What was added so far is being published; the next `onPublished` tells of that, unless this comes again first. */
  readonly onPublishing: () => void;
  /** Entries up to `treeSize` are in published tiles. */
  readonly onPublished: (treeSize: number) => Promise<void>;
  /** Rejects when nothing may be published into the directory as it is. */
  readonly checkDirectory?: () => Promise<void>;
  /** A checkpoint of this tree is durable. */
  readonly onSigned: (tree: Pick<TreeHead, 'treeSize' | 'rootHash'>) => void;
  readonly onWarning: (message: string, error: unknown) => void;
}

export const TREE_HEAD = 'treehead';
export const CHECKPOINT = 'checkpoint';
// Entries hashed into tiles before the event loop gets a turn: about a millisecond.
const ENTRIES_PER_TURN = 1024;

/**
 * Turns durable entries into what C2SP tlog-tiles publishes: entry bundles, tiles of hashes, a signed checkpoint.
 *
 * Order: tiles, their directories, then the tree head, and only then is that tree head signed, so that the log never
 * signs what it could forget (c2sp.org/tlog-checkpoint: "persist before signing"). Each file is written under another
 * name, synced and renamed: a crash leaves the old one or the new one. If anything fails, nothing is taken over and
 * the next attempt begins again from the same tree.
 */
export class Publisher {
  readonly pruned: PrunedPrefix;
  /** Writes into the log's directory, until `stop`. */
  readonly files: WholeFiles;
  readonly #options: PublisherOptions;
  #edge: TreeEdge;
  #bundle: Uint8Array;
  #checkpoint: SignedCheckpoint | undefined;
  #signers: readonly CheckpointSigner[] = [];
  /** From leaf index `treeSize` on. */
  readonly #backlog = new Backlog();
  /** Leaf index of an entry that was added at another place than its own: nothing is published any more. */
  #misplaced: number | undefined;
  #taken = Promise.withResolvers<void>();
  #partials: Set<string>;
  #checkpointPartials: ReadonlySet<string> = new Set();
  #queued: Promise<void> | undefined;
  #tail: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(published: Published, options: PublisherOptions) {
    this.#options = options;
    this.pruned = new PrunedPrefix(published.pruned);
    this.files = new WholeFiles(options.storage, () => this.#requireRunning());
    this.#edge = published.edge;
    this.#bundle = published.bundle;
    this.#checkpoint = published.checkpoint;
    this.#partials = new Set(published.partials);
    this.#checkpointPartials = partialsOf(published.checkpoint?.treeSize ?? 0);
  }

  get origin(): string {
    return this.#options.origin;
  }

  /** Entries in published tiles. */
  get treeSize(): number {
    return this.#edge.size;
  }

  /** Entries before this leaf index were taken out of the log by retention; 0: none. */
  get prunedBefore(): number {
    return this.pruned.size;
  }

  get checkpoint(): SignedCheckpoint | undefined {
    return this.#checkpoint;
  }

  /** Bytes of entries that are durable and not published. They are kept in memory. */
  get waitingBytes(): number {
    return this.#backlog.bytes;
  }

  /** Resolves when some of them have been published. */
  whenTaken(): Promise<void> {
    return this.#taken.promise;
  }

  /** Entries that are durable, published or not. */
  get durableSize(): number {
    return this.treeSize + this.#backlog.size;
  }

  get hasWork(): boolean {
    return this.#backlog.size > 0 || this.#lacksCheckpoint;
  }

  get #lacksCheckpoint(): boolean {
    return this.#signers.length > 0 && this.treeSize > 0 && this.#checkpoint?.treeSize !== this.treeSize;
  }

  /** @throws TlogError when one is not this log's key */
  setSigners(signers: readonly CheckpointSigner[]): void {
    if (signers.some(({ verifierKey }) => parseVerifierKey(verifierKey).name !== this.#options.origin))
      throw new TlogError('the name of the key of a log is its origin');
    this.#signers = signers;
  }

  /** Root hash that the tree will have at a size between `treeSize` and `durableSize`. */
  rootAhead(size: number): Uint8Array {
    const edge = this.#edge.clone();
    for (let i = 0; i < this.#backlog.size && edge.size < size; i++)
      edge.append(this.#backlog.hash(i), () => undefined);
    return edge.root();
  }

  /** Durable entries, in order. */
  add(batch: Batch): void {
    if (batch.firstLeaf !== this.durableSize) this.#misplaced ??= batch.firstLeaf;
    this.#backlog.add(batch);
  }

  /** Publishes and signs everything that was added before the call. Rejects when it could not be written or signed. */
  publish(): Promise<void> {
    this.#queued ??= this.#queue();
    return this.#queued;
  }

  /** No file is made or replaced from now on: the next broker may have the log. Resolves when what was under way has ended. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#tail;
  }

  #requireRunning(): void {
    if (this.#isStopped) throw new Error('the audit log is closed');
  }

  async #queue(): Promise<void> {
    const before = this.#tail;
    const mine = (async () => {
      await before;
      this.#queued = undefined;
      await this.#extend();
      await this.#sign();
    })();
    this.#tail = mine.then(
      () => undefined,
      () => undefined,
    );
    await mine;
  }

  async #extend(): Promise<void> {
    const backlog = this.#backlog;
    const count = backlog.size;
    if (count === 0) return;
    if (this.#misplaced !== undefined) throw new TlogError(`entry ${this.#misplaced} is out of order`);
    this.#options.onPublishing();
    await this.#options.checkDirectory?.();
    const edge = this.#edge.clone();
    const files: WholeFile[] = [];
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
    // Once more: a new tree head would hide that an older copy was put back meanwhile.
    await this.#options.checkDirectory?.();
    const head = formatTreeHead({ origin: this.#options.origin, treeSize: edge.size, rootHash: edge.root() });
    await this.files.write([{ path: TREE_HEAD, bytes: Buffer.from(head) }]);

    this.#edge = edge;
    this.#bundle = rest;
    // Nothing that was lent is being written any more: `write` ends only when all its files have.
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

  /** Partial tiles that neither the newest tree nor the newest checkpoint needs. Leftovers do no harm. */
  async #removeOldPartials(): Promise<void> {
    const needed = partialsOf(this.treeSize);
    for (const path of this.#partials) {
      if (needed.has(path) || this.#checkpointPartials.has(path)) continue;
      try {
        await this.#options.storage.remove(path);
        this.#partials.delete(path);
      } catch (error) {
        this.#options.onWarning(`cannot remove ${path}`, error);
      }
    }
    for (const path of needed) this.#partials.add(path);
  }

  /** Hashes of a tile of the published tree. @throws TlogError when the tree has no such tile */
  async readTile(level: number, index: number): Promise<Uint8Array> {
    const width = tileWidth(this.treeSize, level, index);
    if (width === 0) throw new TlogError('the tree has no such tile');
    return this.#edge.unfinishedTile(level, index) ?? (await this.#published({ level, index, width }));
  }

  /** Entries of a bundle of the published tree, as many as it has; none when the tree has no such bundle. */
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

  /** @throws MissingError when somebody took it away; TlogError */
  async #published(name: TileName): Promise<Uint8Array> {
    const { storage } = this.#options;
    return await requireTile({ read: (path) => readIfPresent(storage, path) }, name);
  }

  /** Of the entries with leaf indexes `from` up to `to`, those that are durable and not published yet. */
  unpublishedEntries(from: number, to: number = this.durableSize): Uint8Array[] {
    return this.#backlog.entries(from - this.treeSize, to - this.treeSize);
  }

  /** All of them as one segment (`write/rescued.ts`). Without any it still says how long the log has to be. */
  unpublishedSegment(): Uint8Array {
    return encodeBatch(this.treeSize, this.#backlog.size, [this.#backlog.bundled()]);
  }

  /**
   * A published file by its C2SP path. Partial tiles are cut from wider ones, so that all of them can be read.
   * @throws MissingError when the tree has it and somebody took it away; TlogError
   */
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

/** Paths of the partial tiles of a tree. */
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
