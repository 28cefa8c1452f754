/** Reads and cross-checks a log's files at startup, and brings the index up to date. */

import { STATE_FILES } from '../common/state-files/table.ts';
import { parseEntry } from './entry/entry-format.ts';
import type { SignedTree } from './options.ts';
import { sumsOf } from './publish/pruned-sums.ts';
import {
  CHECKPOINT,
  type Published,
  partialsOf,
  type SignedCheckpoint,
  TREE_HEAD,
} from './publish/publisher.ts';
import { Search } from './query/index/search.ts';
import type { LeafRange } from './query/queries.ts';
import type { LogIndex } from './reader/log-index.ts';
import { parseTreeHead, type TreeHead, verifyCheckpoint } from './tlog/checkpoint.ts';
import { equalHashes, HASH_BYTES, leafHash, TlogError } from './tlog/hash.ts';
import { hasSignatureLineFor, KEY_LIST_OPERATION, keyListIn, TrustedKeys } from './tlog/key-list.ts';
import { parseNote, parseVerifierKey } from './tlog/note.ts';
import { treeRoot } from './tlog/proof.ts';
import {
  PRUNED,
  type Pruned,
  readPruned,
  readPruneEntry,
  retainedEntriesOf,
  verifyPruneEntry,
} from './tlog/pruned.ts';
import { MissingError, requireTile } from './tlog/published.ts';
import { nodesFromTiles, splitBundle, TILE_WIDTH, tileWidth } from './tlog/tile.ts';
import { TreeEdge } from './tlog/tree-edge.ts';
import { removeIncoming } from './write/atomic-files.ts';
import { type Batch, type EntryRow, rowOf } from './write/batch.ts';
import { readSegment, SEGMENTS, segmentGeneration } from './write/segment.ts';
import { filesIn, readIfPresent, type Storage } from './write/storage.ts';

export interface Recovered {
  readonly published: Published;
  /** Entries that exist only in write-ahead segments, in order. */
  readonly batches: readonly Batch[];
  readonly segments: readonly { readonly path: string; readonly endLeaf: number }[];
  readonly nextGeneration: number;
  /** Bytes of torn writes at the ends of segments. They were never acknowledged. */
  readonly tornBytes: number;
  readonly lastEntry: Uint8Array | undefined;
}

interface RecoveryOptions {
  readonly storage: Storage;
  readonly origin: string;
  /** The last checkpoint must be signed by one of these keys, or by a successor named in the log's key lists. */
  readonly verifierKeys: readonly string[];
  /** A tree that must be a prefix of the log, regardless of what the log's own files claim. */
  readonly signedTree: SignedTree | undefined;
  readonly rescued?: Uint8Array | undefined;
  /** Set if another process is writing the log. Recovery then leaves temporary files alone. */
  readonly isReadOnly?: boolean;
}

/** @throws TlogError if acknowledged entries are missing or modified (`AUDIT_INCONSISTENT`) */
export async function recover({
  storage,
  origin,
  verifierKeys,
  signedTree,
  rescued,
  isReadOnly = false,
}: RecoveryOptions): Promise<Recovered> {
  const pruned = await readPruned(filesIn(storage));
  const checkpoint = await readCheckpoint(storage, origin, verifierKeys, signedTree?.treeSize ?? 0, pruned);
  const headFile = await readIfPresent(storage, TREE_HEAD);
  // A checkpoint is signed only after its tree head is durable, so it can stand in for a missing tree head.
  const head = headFile === undefined ? checkpoint?.head : parseTreeHead(Buffer.from(headFile).toString());
  if (head !== undefined && head.origin !== origin)
    throw new TlogError(`the log in this directory is ${head.origin}`);
  const treeSize = head?.treeSize ?? 0;
  if (checkpoint !== undefined && checkpoint.head.treeSize > treeSize) {
    throw new TlogError(
      `the log has ${treeSize} entries, but its last checkpoint covers ${checkpoint.head.treeSize}`,
    );
  }
  if (signedTree !== undefined && signedTree.treeSize > treeSize)
    throw new TlogError(`the log has ${treeSize} entries, ${signedTree.treeSize} were signed`);
  const { edge, bundle } = await readEdge(storage, treeSize);
  if (head !== undefined && !equalHashes(edge.root(), head.rootHash))
    throw new TlogError('the tiles do not match the tree head');
  for (const signed of [checkpoint?.head, signedTree])
    if (signed !== undefined) await checkPrefix(storage, treeSize, edge, signed);
  if (pruned !== undefined) {
    verifyPruneEntry(
      pruned,
      pruned.recordedAt < treeSize ? await readPruneEntry(pruned, filesIn(storage)) : undefined,
    );
    // Require a signed record, or an attacker with write access could append one to justify deletions.
    if (pruned.recordedAt >= Math.max(checkpoint?.head.treeSize ?? 0, signedTree?.treeSize ?? 0))
      throw new TlogError(
        `no checkpoint covers entry ${pruned.recordedAt}, which authenticates the file ${PRUNED}`,
      );
  }

  const tail = await readTail(storage, treeSize, rescued);
  if (rescued !== undefined) await requireRescued(rescued, { edge, batches: tail.batches, storage });
  if (head === undefined && tail.segments.length === 0 && (await storage.list('tile')).length > 0)
    throw new TlogError(
      'this directory holds the tiles of a log, but neither its tree head nor its checkpoint',
    );
  // Delete files only now that the directory is known to belong to this log.
  if (!isReadOnly) await removeIncoming(storage);
  const lastPublished =
    splitBundle(bundle).at(-1) ?? (treeSize > 0 ? await lastEntryOf(storage, treeSize) : undefined);
  return {
    published: {
      edge,
      bundle,
      pruned,
      checkpoint: checkpoint && { note: checkpoint.note, treeSize: checkpoint.head.treeSize },
      partials: await leftoverPartials(storage, treeSize, checkpoint?.head.treeSize ?? 0),
    },
    batches: tail.batches,
    segments: tail.segments,
    nextGeneration: tail.nextGeneration,
    tornBytes: tail.tornBytes,
    lastEntry: tail.lastEntry ?? lastPublished,
  };
}

async function readCheckpoint(
  storage: Storage,
  origin: string,
  verifierKeys: readonly string[],
  knownSize: number,
  pruned: Pruned | undefined,
): Promise<(Pick<SignedCheckpoint, 'note'> & { readonly head: TreeHead }) | undefined> {
  const bytes = await readIfPresent(storage, CHECKPOINT);
  if (bytes === undefined) return undefined;
  const text = Buffer.from(bytes).toString();
  const note = parseNote(text);
  const head = parseTreeHead(note.text);
  if (head.origin !== origin)
    throw new TlogError(`the checkpoint in this directory belongs to ${head.origin}`);
  // Reject a checkpoint from an unknown key. Otherwise the log would re-sign that history with its own key.
  try {
    const trusted = new TrustedKeys(verifierKeys.map(parseVerifierKey));
    // State from before a key rotation does not know the current key. Follow the later key lists to reach it.
    const isKnown = (): boolean => verifierKeys.length === 0 || hasSignatureLineFor(text, trusted.current);
    const followListsFrom = async (size: number): Promise<void> => {
      for (let at = Math.floor(size / TILE_WIDTH); at * TILE_WIDTH < head.treeSize && !isKnown(); at++) {
        const entries =
          retainedEntriesOf(pruned, at)?.filter((entry) => entry !== undefined) ??
          splitBundle(await readTileOf(storage, head.treeSize, 'entries', at));
        for (const list of entries.flatMap((entry) => keyListIn(entry) ?? [])) trusted.follow(list);
      }
    };
    await followListsFrom(knownSize);
    // The known tree can be newer than the known keys, as in a backup that was taken after `restore --keep-log`.
    if (knownSize >= TILE_WIDTH) await followListsFrom(0);
    verifyCheckpoint(text, trusted.current);
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new TlogError(`the last checkpoint is not signed by a key of this log: ${cause.message}`, {
      cause,
    });
  }
  return { note: text, head };
}

/** Accepts tiles that are wider than the tree head requires, which occur in a directory copied from a growing log. */
async function readTileOf(
  storage: Storage,
  treeSize: number,
  level: number | 'entries',
  index: number,
): Promise<Uint8Array> {
  const width = tileWidth(treeSize, level === 'entries' ? 0 : level, index);
  return await requireTile(filesIn(storage), { level, index, width });
}

export async function readEdge(
  storage: Storage,
  treeSize: number,
): Promise<{ edge: TreeEdge; bundle: Uint8Array }> {
  const tiles: Uint8Array[] = [];
  for (let level = 0; treeSize >= TILE_WIDTH ** level; level++) {
    const nodes = Math.floor(treeSize / TILE_WIDTH ** level);
    if (nodes % TILE_WIDTH > 0)
      tiles[level] = await readTileOf(storage, treeSize, level, Math.floor(nodes / TILE_WIDTH));
  }
  const edge = TreeEdge.from(treeSize, tiles);
  if (treeSize % TILE_WIDTH === 0) return { edge, bundle: new Uint8Array(0) };
  const bundle = await readTileOf(storage, treeSize, 'entries', Math.floor(treeSize / TILE_WIDTH));
  const entries = splitBundle(bundle);
  const leaves = tiles[0]!;
  if (entries.length * HASH_BYTES !== leaves.length)
    throw new TlogError('the last entry bundle and its tile have different widths');
  for (const [i, entry] of entries.entries()) {
    if (!equalHashes(leafHash(entry), leaves.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES))) {
      throw new TlogError(`entry ${treeSize - entries.length + i} is not the one that was logged`);
    }
  }
  return { edge, bundle };
}

async function checkPrefix(
  storage: Storage,
  treeSize: number,
  edge: TreeEdge,
  signed: SignedTree,
): Promise<void> {
  const read = nodesFromTiles(
    async (level, index) =>
      edge.unfinishedTile(level, index) ?? (await readTileOf(storage, treeSize, level, index)),
  );
  const root = await treeRoot(signed.treeSize, read);
  if (!equalHashes(root, signed.rootHash))
    throw new TlogError('the log is not consistent with its last checkpoint');
}

async function lastEntryOf(storage: Storage, treeSize: number): Promise<Uint8Array | undefined> {
  return splitBundle(await readTileOf(storage, treeSize, 'entries', Math.ceil(treeSize / TILE_WIDTH) - 1)).at(
    -1,
  );
}

async function leftoverPartials(storage: Storage, ...treeSizes: number[]): Promise<string[]> {
  const found = new Set<string>();
  for (const path of treeSizes.flatMap((size) => [...partialsOf(size)])) {
    const directory = path.slice(0, path.lastIndexOf('/'));
    // Partial tiles are named by width. Other files are not ours to remove.
    for (const name of await storage.list(directory))
      if (/^\d{1,3}$/.test(name)) found.add(`${directory}/${name}`);
  }
  return [...found];
}

type Tail = Pick<Recovered, 'batches' | 'segments' | 'nextGeneration' | 'tornBytes' | 'lastEntry'>;

export async function readTail(
  storage: Storage,
  treeSize: number,
  rescued: Uint8Array | undefined,
): Promise<Tail> {
  const names = (await storage.list(SEGMENTS))
    .map((name) => ({ path: `${SEGMENTS}/${name}`, generation: segmentGeneration(name) }))
    .filter((segment): segment is { path: string; generation: number } => segment.generation !== undefined)
    .sort((a, b) => a.generation - b.generation);
  const entries: Uint8Array[] = [];
  const batches: Batch[] = [];
  let tornBytes = 0;
  for (const { path } of rescued === undefined
    ? names
    : [{ path: STATE_FILES.rescuedEntries.name }, ...names]) {
    const segment = readSegment(
      path === STATE_FILES.rescuedEntries.name ? rescued! : await storage.read(path),
    );
    tornBytes += segment.tornBytes;
    for (const { firstLeaf, entries: found } of segment.batches) {
      const next = treeSize + entries.length;
      if (firstLeaf > next) throw new MissingError(`entries ${next} to ${firstLeaf - 1} are missing`);
      const known = entries.slice(
        Math.max(0, firstLeaf - treeSize),
        Math.max(0, firstLeaf - treeSize) + found.length,
      );
      const skip = Math.max(0, treeSize - firstLeaf);
      // A batch that was rewritten after a failure must be identical in both segments.
      for (const [i, entry] of known.entries()) {
        const again = found[i + skip];
        if (again !== undefined && !equalHashes(again, entry))
          throw new TlogError(`${path} disagrees with an earlier segment`);
      }
      const fresh = found.slice(next - firstLeaf);
      if (fresh.length === 0) continue;
      entries.push(...fresh);
      batches.push(batchOf(next, fresh));
    }
  }
  const endLeaf = treeSize + entries.length;
  return {
    batches,
    segments: names.map(({ path }) => ({ path, endLeaf })),
    nextGeneration: (names.at(-1)?.generation ?? 0) + 1,
    tornBytes,
    lastEntry: entries.at(-1),
  };
}

/** Another writer may have published different entries at the rescued entries' indexes. */
async function requireRescued(rescued: Uint8Array, log: Parameters<typeof leafHashAt>[1]): Promise<void> {
  const [batch] = readSegment(rescued).batches;
  if (batch === undefined) throw new TlogError(`${STATE_FILES.rescuedEntries.name} is damaged`);
  const last = batch.entries.at(-1);
  const leaf = batch.firstLeaf + batch.entries.length - 1;
  if (last !== undefined && (await leafHashAt(leaf, log)) !== rowAt(leaf, last).hash) {
    throw new TlogError(
      `entry ${leaf} differs from the acknowledged entry saved in ${STATE_FILES.rescuedEntries.name}`,
    );
  }
}

function batchOf(firstLeaf: number, entries: readonly Uint8Array[]): Batch {
  const rows = entries.map((bytes, i): EntryRow => rowAt(firstLeaf + i, bytes));
  const parts = entries.flatMap((bytes) => [Uint8Array.of(bytes.length >> 8, bytes.length & 255), bytes]);
  return { firstLeaf, body: Buffer.concat(parts), rows, waiters: [] };
}

function rowAt(leaf: number, bytes: Uint8Array): EntryRow {
  const entry = parseEntry(bytes);
  if (entry.leaf !== leaf) throw new TlogError(`entry ${leaf} claims to be entry ${entry.leaf}`);
  return rowOf(entry, Buffer.from(leafHash(bytes)).toString('base64url'));
}

/** @throws TlogError if indexed entries, which were acknowledged, are missing or different in the log */
export async function catchUpIndex(
  index: LogIndex,
  { published, batches }: Recovered,
  storage: Storage,
): Promise<void> {
  const { edge, pruned } = published;
  const end = batches.reduce((sum, { rows }) => sum + rows.length, edge.size);
  if (index.size > end) throw new TlogError(`the log has ${end} entries, but its index has ${index.size}`);
  const logged = index.size === 0 ? undefined : await leafHashAt(index.size - 1, { edge, batches, storage });
  // A deleted index is simply rebuilt. An index with a different hash shows that the log was rewritten.
  if (logged !== undefined && logged !== index.lastHash)
    throw new TlogError(`entry ${index.size - 1} does not match the index`);
  if (index.size > edge.size) index.clear();
  if (pruned !== undefined && index.size < pruned.size)
    index.beginAt(
      pruned.size,
      await leafHashAt(pruned.size - 1, { edge, batches, storage }),
      sumsOf(pruned).uses,
    );
  while (index.size < edge.size) {
    const bundle = Math.floor(index.size / TILE_WIDTH);
    const bytes = await readTileOf(storage, edge.size, 'entries', bundle);
    const rows = splitBundle(bytes).map((entry, i) => rowAt(bundle * TILE_WIDTH + i, entry));
    const expected = tileWidth(edge.size, 0, bundle);
    if (rows.length !== expected)
      throw new TlogError(`entry bundle ${bundle} has ${rows.length} entries instead of ${expected}`);
    index.add(rows.slice(index.size - bundle * TILE_WIDTH));
  }
}

/**
 * Checks the checkpoint against the key lists, because `verifierKeys` (oldest first) includes retired keys.
 * Call it after `catchUpIndex`, whose index finds the lists. @throws TlogError
 */
export async function requireUnretiredSigner(
  index: LogIndex,
  { published: { checkpoint, edge, pruned } }: Recovered,
  storage: Storage,
  verifierKeys: readonly string[],
): Promise<void> {
  if (checkpoint === undefined) return;
  const keys = verifierKeys.map(parseVerifierKey);
  const trusted = new TrustedKeys(keys);
  const search = new Search(index.search, {
    size: () => edge.size,
    prunedBefore: () => pruned?.size ?? 0,
    readBundle: async (at) =>
      retainedEntriesOf(pruned, at) ?? splitBundle(await readTileOf(storage, edge.size, 'entries', at)),
  });
  try {
    for (let range: LeafRange | undefined = {}; range !== undefined;) {
      const page = await search.page(
        { kind: 'log', operation: KEY_LIST_OPERATION },
        { ...range, oldestFirst: true },
      );
      for (const list of page.entries.flatMap(({ bytes }) => keyListIn(bytes) ?? [])) trusted.follow(list);
      range = page.rest;
    }
  } catch (error) {
    // A damaged old bundle stops the broker only if it could hide the retirement of the signing key.
    if (!hasSignatureLineFor(checkpoint.note, keys.slice(-1))) throw error;
  }
  try {
    verifyCheckpoint(checkpoint.note, trusted.keysFor(checkpoint.note));
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new TlogError(`the last checkpoint is not valid: ${cause.message}`, { cause });
  }
}

/** Returns an entry's leaf hash (base64url), from a tile or from an unpublished batch. */
async function leafHashAt(
  leaf: number,
  {
    edge,
    batches,
    storage,
  }: { readonly edge: TreeEdge; readonly batches: readonly Batch[]; readonly storage: Storage },
): Promise<string> {
  if (leaf >= edge.size) {
    const batch = batches.findLast(({ firstLeaf }) => firstLeaf <= leaf);
    return batch!.rows[leaf - batch!.firstLeaf]!.hash;
  }
  const tileIndex = Math.floor(leaf / TILE_WIDTH);
  const tile = edge.unfinishedTile(0, tileIndex) ?? (await readTileOf(storage, edge.size, 0, tileIndex));
  const at = (leaf % TILE_WIDTH) * HASH_BYTES;
  return Buffer.from(tile.subarray(at, at + HASH_BYTES)).toString('base64url');
}
