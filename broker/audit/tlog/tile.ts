/** Implements the paths and encodings of tiles and entry bundles (c2sp.org/tlog-tiles). */

import { combine, HASH_BYTES, isCount, nodeHash, TlogError } from './hash.ts';

/** The number of hashes in a full tile and of entries in a full entry bundle (tile height 8). */
export const TILE_WIDTH = 256;
export const MAX_ENTRY_BYTES = 65_535;

/** Level 0 holds leaf hashes. Level `entries` identifies an entry bundle. */
export interface TileName {
  readonly level: number | 'entries';
  readonly index: number;
  /** 1 to 256; below 256 the tile is partial. */
  readonly width: number;
}

/** Returns a path such as `tile/0/x001/x234/067` or `tile/entries/000.p/12`. */
export function tilePath(name: TileName): string {
  if (!isCount(name.index)) throw new TlogError('tile index out of range');
  if (!Number.isInteger(name.width) || name.width < 1 || name.width > TILE_WIDTH)
    throw new TlogError('tile width out of range');
  let rest = name.index;
  let path = String(rest % 1000).padStart(3, '0');
  while (rest >= 1000) {
    rest = Math.floor(rest / 1000);
    path = `x${String(rest % 1000).padStart(3, '0')}/${path}`;
  }
  return `tile/${name.level}/${path}${name.width === TILE_WIDTH ? '' : `.p/${name.width}`}`;
}

/** The inverse of `tilePath`. Returns undefined for any path that it would not produce. */
export function parseTilePath(path: string): TileName | undefined {
  const match =
    /^tile\/(entries|[0-9]{1,2})\/((?:x[0-9]{3}\/){0,5}[0-9]{3})(?:\.p\/([1-9][0-9]{0,2}))?$/.exec(path);
  if (match === null) return undefined;
  const [, level, index, width] = match;
  const name: TileName = {
    level: level === 'entries' ? 'entries' : Number(level),
    index: Number(index!.replaceAll('x', '').replaceAll('/', '')),
    width: width === undefined ? TILE_WIDTH : Number(width),
  };
  if (!isCount(name.index) || name.width > TILE_WIDTH || (typeof name.level === 'number' && name.level > 63))
    return undefined;
  return tilePath(name) === path ? name : undefined;
}

/** Returns the width of a tile in a tree of `treeSize` leaves, or 0 if the tree has no such tile. */
export function tileWidth(treeSize: number, level: number, index: number): number {
  const nodes = Math.floor(treeSize / TILE_WIDTH ** level);
  return Math.max(0, Math.min(TILE_WIDTH, nodes - index * TILE_WIDTH));
}

/** Yields every hash tile of a tree, and its entry bundles from `prunedBefore` on. */
export function* tilesOf(treeSize: number, prunedBefore: number): Generator<TileName> {
  for (let level = 0; treeSize >= TILE_WIDTH ** level; level++)
    for (let index = 0; tileWidth(treeSize, level, index) > 0; index++) {
      const width = tileWidth(treeSize, level, index);
      yield { level, index, width };
      if (level === 0 && index * TILE_WIDTH >= prunedBefore) yield { level: 'entries', index, width };
    }
}

/** Splits a tile into its hashes without copying. @throws TlogError if it has fewer than `width` */
export function splitTile(bytes: Uint8Array, width: number): Uint8Array[] {
  if (bytes.length % HASH_BYTES !== 0 || bytes.length < width * HASH_BYTES)
    throw new TlogError(`tile has ${bytes.length} bytes`);
  const hashes: Uint8Array[] = [];
  for (let i = 0; i < width; i++) hashes.push(bytes.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES));
  return hashes;
}

/** Splits an entry bundle into its entries, each of which has a big-endian uint16 length prefix. */
export function splitBundle(bytes: Uint8Array): Uint8Array[] {
  const entries: Uint8Array[] = [];
  let at = 0;
  while (at < bytes.length) {
    if (at + 2 > bytes.length) throw new TlogError('entry bundle ends within a length');
    const end = at + 2 + bytes[at]! * 256 + bytes[at + 1]!;
    if (end > bytes.length) throw new TlogError('entry bundle ends within an entry');
    entries.push(bytes.subarray(at + 2, end));
    at = end;
  }
  if (entries.length > TILE_WIDTH) throw new TlogError('entry bundle has more than 256 entries');
  return entries;
}

/** Returns the prefix that holds the first `count` entries, which is itself a valid narrower bundle. */
export function bundlePrefix(bytes: Uint8Array, count: number): Uint8Array {
  let at = 0;
  for (let i = 0; i < count; i++) {
    if (at + 2 > bytes.length) throw new TlogError('entry bundle is too short');
    at += 2 + bytes[at]! * 256 + bytes[at + 1]!;
  }
  if (at > bytes.length) throw new TlogError('entry bundle is too short');
  return bytes.subarray(0, at);
}

/** Reads a tile. It must contain at least the hashes that belong to the tree being read. */
export type ReadTile = (level: number, index: number) => Promise<Uint8Array>;

/** Reads the hash of the `index`-th complete subtree of 2^level leaves. */
export type ReadNode = (level: number, index: number) => Promise<Uint8Array>;

/** The tile cache is unbounded, so create one reader per proof instead of keeping it. */
export function nodesFromTiles(readTile: ReadTile): ReadNode {
  const tiles = new Map<string, Promise<Uint8Array>>();
  /** The tile of each level that was read last, because the proofs of adjacent entries need the same subtrees. */
  const latest: (TileSubtrees | undefined)[] = [];
  return async (level, index) => {
    const tileLevel = Math.floor(level / 8);
    const span = 2 ** (level - tileLevel * 8);
    const first = index * span;
    const tileIndex = Math.floor(first / TILE_WIDTH);
    let subtrees = latest[tileLevel];
    if (subtrees?.index !== tileIndex) {
      const tile = tiles.getOrInsertComputed(`${tileLevel}/${tileIndex}`, () =>
        readTile(tileLevel, tileIndex),
      );
      subtrees = new TileSubtrees(tileIndex, await tile);
      latest[tileLevel] = subtrees;
    }
    return subtrees.root(first - tileIndex * TILE_WIDTH, span);
  };
}

/** Computes each subtree of one tile at most once. */
class TileSubtrees {
  readonly index: number;
  readonly #bytes: Uint8Array;
  /** By position in a binary heap. */
  readonly #roots = new Map<number, Uint8Array>();

  constructor(index: number, bytes: Uint8Array) {
    this.index = index;
    this.#bytes = bytes;
  }

  /** @param span a power of two that divides `offset`. @throws TlogError if the tile is too short */
  root(offset: number, span: number): Uint8Array {
    if (span === 1) return combine(splitTile(this.#bytes.subarray(offset * HASH_BYTES), 1));
    const half = span / 2;
    return this.#roots.getOrInsertComputed((TILE_WIDTH + offset) / span, () =>
      nodeHash(this.root(offset, half), this.root(offset + half, half)),
    );
  }
}
