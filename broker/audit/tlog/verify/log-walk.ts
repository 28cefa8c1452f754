/** Recomputes a log's tree, tiles and chains in one pass over its entries. */

import type { TreeHead } from '../checkpoint.ts';
import type { Findings } from '../findings.ts';
import { equalHashes, leafHash, TlogError } from '../hash.ts';
import { Chains, readFields } from '../heads/chains.ts';
import { snapshotPath } from '../heads/snapshot.ts';
import { PRUNED, type Pruned, verifyPruneEntry } from '../pruned.ts';
import { type PublishedLog, readTile, UnreadableError } from '../published.ts';
import { splitBundle, splitTile, TILE_WIDTH, tilePath, tileWidth } from '../tile.ts';
import { type HashTile, TreeEdge } from '../tree-edge.ts';

/** A tree head that is claimed to be a prefix of the log. */
export interface ClaimedPrefix {
  readonly head: TreeHead;
  readonly kind: 'root' | 'kept-checkpoint' | 'witness';
  readonly otherwise: string;
  isCompared?: true;
  isRefuted?: true;
}

/** A log's files, with optional hooks for fsck. */
export interface WalkedLog extends PublishedLog {
  /** Reads a pruned entry bundle. If it exists, its hash tile is recomputed instead of trusted. */
  readonly readArchived?: ((index: number) => Promise<Uint8Array | undefined>) | undefined;
  /** Called with each recomputed tile and whether the published tile matches it. */
  readonly onTile?: ((tile: HashTile, isPublished: boolean) => Promise<void>) | undefined;
}

export class LogWalk {
  entries = 0;
  readonly #log: WalkedLog;
  readonly #pruned: Pruned | undefined;
  readonly #findings: Findings;
  readonly #held: readonly ClaimedPrefix[];
  readonly #treeSize: number;
  readonly #onEntry: ((leafIndex: number, entry: Uint8Array) => void) | undefined;
  readonly #edge = new TreeEdge();
  readonly #chains = new Chains();
  readonly #full: HashTile[] = [];
  #lastTime = '';

  constructor(options: {
    readonly log: WalkedLog;
    readonly pruned: Pruned | undefined;
    readonly findings: Findings;
    readonly held: readonly ClaimedPrefix[];
    /** The size that the log claims to have. */
    readonly treeSize: number;
    readonly onEntry: ((leafIndex: number, entry: Uint8Array) => void) | undefined;
  }) {
    this.#log = options.log;
    this.#pruned = options.pruned;
    this.#findings = options.findings;
    this.#held = options.held;
    this.#treeSize = options.treeSize;
    this.#onEntry = options.onEntry;
  }

  get size(): number {
    return this.#edge.size;
  }

  get commitments(): Chains['commitments'] {
    return this.#chains.commitments;
  }

  get subjects(): number {
    return this.#chains.subjects;
  }

  /** @throws TlogError if an entry bundle is malformed */
  async run(): Promise<void> {
    const treeSize = this.#treeSize;
    const sizes = [...new Set([treeSize, ...this.#held.map(({ head }) => head.treeSize)])]
      .filter((size) => size <= treeSize)
      .sort((a, b) => b - a);
    this.#compare();
    let isWhole = true;
    for (let bundle = 0; isWhole && this.size < treeSize; bundle++) {
      const isPruned = this.size < (this.#pruned?.size ?? 0);
      isWhole = await (isPruned ? this.#prunedBundle(bundle) : this.#bundle(bundle, sizes));
      for (const tile of this.#full.splice(0)) await this.#checkTile(tile);
    }
    if (this.size < treeSize && !isWhole)
      this.#findings.add(
        'missing-entries',
        `entries ${this.size} to ${treeSize - 1} cannot be checked without it`,
      );
    // Partial tiles are published only for sizes that have a tree head.
    if (!sizes.includes(this.size)) return;
    for (const tile of this.#edge.partialTiles()) await this.#checkTile(tile);
  }

  /** @returns whether the walk can continue with the next bundle */
  async #bundle(index: number, sizes: readonly number[]): Promise<boolean> {
    const firstLeaf = this.size;
    const [wanted = 0, ...narrower] = sizes
      .map((size) => tileWidth(size, 0, index))
      .filter((width, i, all) => width > 0 && all.indexOf(width) === i);
    for (const width of [wanted, ...narrower]) {
      const bytes = await this.#ifReadable(readTile(this.#log, { level: 'entries', index, width }));
      if (bytes === undefined) continue;
      if (this.#chains.isAfterGap(firstLeaf)) await this.#resume();
      for (const entry of splitBundle(bytes)) this.#entry(entry);
      if (width === wanted) return true;
      this.#reportMissing(firstLeaf + width, firstLeaf + wanted);
      return false;
    }
    this.#reportMissing(firstLeaf, firstLeaf + wanted);
    // The leaf hashes are enough to continue the tree, but not the subjects' chains.
    const leaves = await readTile(this.#log, { level: 0, index, width: wanted });
    if (leaves === undefined) return false;
    this.#chains.skipTo(firstLeaf + wanted);
    for (const hash of splitTile(leaves, wanted)) this.#append(hash);
    return true;
  }

  /** Uses the leaf hashes of a pruned bundle, and checks its retained entries against them. @returns like `#bundle` */
  async #prunedBundle(index: number): Promise<boolean> {
    const name = { level: 0, index, width: TILE_WIDTH };
    const archived = await this.#ifReadable(this.#log.readArchived?.(index));
    const leaves =
      archived === undefined
        ? await readTile(this.#log, name)
        : Buffer.concat(splitBundle(archived).map(leafHash));
    if (leaves === undefined) {
      this.#findings.add('missing-tile', `${tilePath(name)} is missing`);
      return false;
    }
    for (const hash of splitTile(leaves, TILE_WIDTH)) {
      const kept = this.#pruned?.entries.get(this.size);
      if (kept !== undefined && equalHashes(leafHash(kept), hash)) this.#onEntry?.(this.size, kept);
      else if (kept !== undefined)
        this.#findings.add(
          'pruned-file',
          `an entry in the file ${PRUNED} does not match ${tilePath(name)}`,
          this.size,
        );
      this.#append(hash);
    }
    this.#chains.skipTo(this.size);
    return true;
  }

  /** Reports a damaged compressed file and treats it as absent, so that the walk still checks the rest. */
  async #ifReadable(reading: Promise<Uint8Array | undefined> | undefined): Promise<Uint8Array | undefined> {
    try {
      return await reading;
    } catch (error) {
      if (!(error instanceof UnreadableError)) throw error;
      this.#findings.add('unreadable-file', error.message);
      return undefined;
    }
  }

  #checkRecord(pruned: Pruned, entry: Uint8Array): void {
    try {
      verifyPruneEntry(pruned, entry);
      this.#findings.add(
        'pruned',
        `entries before ${pruned.size} were pruned, as the log records: their hashes are checked, their contents are not`,
        this.size,
      );
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      this.#findings.add('pruned-file', error.message);
    }
  }

  /** Resumes the chains after a gap. A pruned log has a snapshot of the heads at its first retained entry. */
  async #resume(): Promise<void> {
    const snapshot = await this.#log.read(snapshotPath(this.size));
    if (snapshot === undefined && this.size === this.#pruned?.size)
      this.#findings.add('missing-file', `${snapshotPath(this.size)} is missing`);
    try {
      if (snapshot !== undefined) this.#chains.resume(this.size, snapshot);
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      this.#findings.add('heads', error.message);
    }
  }

  #reportMissing(from: number, end: number): void {
    const which = end - from === 1 ? `entry ${from} is` : `entries ${from} to ${end - 1} are`;
    this.#findings.add('missing-entries', `${which} missing`, from);
  }

  #entry(bytes: Uint8Array): void {
    const leafIndex = this.size;
    const hash = leafHash(bytes);
    const fields = readFields(bytes);
    if (fields === undefined) this.#findings.add('entry', 'not an entry of version 1', leafIndex);
    else {
      const { leaf, time } = fields;
      if (leaf !== leafIndex)
        this.#findings.add('entry-index', `the entry claims to be entry ${leaf}`, leafIndex);
      this.#chains.check(fields, Buffer.from(hash).toString('base64url'), leafIndex, this.#findings);
      if (time < this.#lastTime)
        this.#findings.add('clock', `the clock went back from ${this.#lastTime} to ${time}`, leafIndex);
      this.#lastTime = time;
    }
    if (leafIndex === this.#pruned?.recordedAt) this.#checkRecord(this.#pruned, bytes);
    this.entries++;
    this.#onEntry?.(leafIndex, bytes);
    this.#append(hash);
  }

  #append(hash: Uint8Array): void {
    this.#edge.append(hash, (tile) => this.#full.push(tile));
    this.#compare();
  }

  #compare(): void {
    for (const held of this.#held) {
      if (held.head.treeSize !== this.size) continue;
      held.isCompared = true;
      if (equalHashes(this.#edge.root(), held.head.rootHash)) continue;
      held.isRefuted = true;
      this.#findings.add(held.kind, `the first ${this.size} entries ${held.otherwise}`);
    }
  }

  async #checkTile(tile: HashTile): Promise<void> {
    const published = await this.#published(tile);
    const isPublished = published instanceof Uint8Array && equalHashes(published, tile.bytes);
    await this.#log.onTile?.(tile, isPublished);
    if (published === undefined) this.#findings.add('missing-tile', `${tilePath(tile)} is missing`);
    else if (published !== 'malformed' && !isPublished)
      this.#findings.add('tile', `${tilePath(tile)} does not match its entries`);
  }

  async #published(tile: HashTile): Promise<Uint8Array | 'malformed' | undefined> {
    try {
      return await readTile(this.#log, tile);
    } catch (error) {
      if (!(error instanceof TlogError)) throw error;
      this.#findings.add('tile', error.message);
      return 'malformed';
    }
  }
}
