/** Reads tiles and entry bundles out of a log's published files, also while the log grows. */

import { HASH_BYTES, TlogError } from './hash.ts';
import { bundlePrefix, splitBundle, TILE_WIDTH, type TileName, tilePath } from './tile.ts';

/** A published file of the log by its path; undefined when there is none. */
export type ReadPublished = (path: string) => Promise<Uint8Array | undefined>;

/** The files of a log: of the broker, of its directory while it grows, of a copy. */
export interface PublishedLog {
  readonly read: ReadPublished;
  /** Names in a directory, none when there is no such directory. Who cuts partial tiles from wider ones itself needs none. */
  readonly list?: ((directory: string) => Promise<readonly string[]>) | undefined;
}

/** What a log has to have and this one has not. It says nothing against what is there. */
export class MissingError extends TlogError {
  override readonly name: string = 'MissingError';
}

/** Retention took these entries out of the log, and no archive has them. Their hashes are still in the tree. */
export class PrunedError extends MissingError {
  override readonly name = 'PrunedError';
  /** Entries before this leaf index are pruned; a multiple of 256. */
  readonly prunedSize: number;

  constructor(prunedSize: number) {
    super(`entries before ${prunedSize} are pruned`);
    this.prunedSize = prunedSize;
  }
}

const MAX_ROUNDS = 20;

/**
 * A tile of hashes or an entry bundle of exactly that width. Where there is no file of that width, it is cut from a wider
 * one (c2sp.org/tlog-tiles, "Partial Tiles"): a log that grows replaces partial tiles by wider ones, and whoever reads it
 * meanwhile, or copies it, comes to an older tree head and newer tiles.
 *
 * @returns undefined when there is none: after it was looked for again, because a tile may be replaced between two looks
 * @throws TlogError for a file that has not the length that its name says
 */
export async function readTile(log: PublishedLog, name: TileName): Promise<Uint8Array | undefined> {
  // A wide enough tile is there at every moment, under one name or another. Between two looks it may go to a name that
  // was looked at before: two rounds that met nothing are proof, and so are many that met only names without a file.
  let quietRounds = 0;
  for (let round = 0; round < MAX_ROUNDS && quietRounds < 2; round++) {
    let hasMoved = false;
    for await (const width of widthsFor(log, name)) {
      const bytes = await log.read(tilePath({ ...name, width }));
      if (bytes !== undefined) return cut(bytes, { ...name, width }, name.width);
      hasMoved ||= width !== name.width && width !== TILE_WIDTH;
    }
    if (!hasMoved) quietRounds++;
  }
  return undefined;
}

/** @throws MissingError when there is none; TlogError */
export async function requireTile(log: PublishedLog, name: TileName): Promise<Uint8Array> {
  const bytes = await readTile(log, name);
  if (bytes === undefined) throw new MissingError(`${tilePath(name)} is missing`);
  return bytes;
}

/** Its own, then the full one, then those whose names are there now. */
async function* widthsFor(log: PublishedLog, name: TileName): AsyncGenerator<number> {
  yield name.width;
  if (name.width === TILE_WIDTH) return;
  yield TILE_WIDTH;
  const directory = tilePath(name).slice(0, -`/${name.width}`.length);
  for (const text of (await log.list?.(directory)) ?? []) {
    const width = Number(text);
    if (/^[1-9][0-9]{0,2}$/.test(text) && width > name.width && width < TILE_WIDTH) yield width;
  }
}

/** A narrower tile is a prefix of a wider one, which has to be whole: bytes behind it are nobody's. */
function cut(bytes: Uint8Array, found: TileName, width: number): Uint8Array {
  const path = tilePath(found);
  if (found.level === 'entries') {
    const entries = splitBundle(bytes).length;
    if (entries !== found.width)
      throw new TlogError(`${path} has ${entries} entries instead of ${found.width}`);
    return bundlePrefix(bytes, width);
  }
  if (bytes.length !== found.width * HASH_BYTES)
    throw new TlogError(`${path} has ${bytes.length} bytes instead of ${found.width * HASH_BYTES}`);
  return bytes.subarray(0, width * HASH_BYTES);
}
