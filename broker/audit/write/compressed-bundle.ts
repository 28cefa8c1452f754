/** Encodes and reads full entry bundles that are stored as `<path>.zst`, in a log or an archive. */

import { promisify } from 'node:util';
import { constants, type ZstdOptions, zstdCompress, zstdDecompress } from 'node:zlib';
import { messageOf } from '../../base/unknown.ts';
import { type ReadPublished, UnreadableError } from '../tlog/published.ts';
import { MAX_ENTRY_BYTES, splitBundle, TILE_WIDTH } from '../tlog/tile.ts';

export const ZSTD_SUFFIX = '.zst';

// The chunk sizes fit a typical bundle, which then takes one thread pool round trip.
const ENCODING: ZstdOptions = {
  chunkSize: 64 << 10,
  // Without the checksum, a flipped bit could decode to other entries and look like tampering.
  params: { [constants.ZSTD_c_checksumFlag]: 1, [constants.ZSTD_c_compressionLevel]: 1 },
};
const DECODING: ZstdOptions = {
  chunkSize: 384 << 10,
  maxOutputLength: TILE_WIDTH * (2 + MAX_ENTRY_BYTES),
  params: { [constants.ZSTD_d_windowLogMax]: 25 },
  info: true,
};

export function isFullBundle(path: string): boolean {
  return /^(\d{16}\/)?tile\/entries\/(x\d{3}\/)*\d{3}$/.test(path);
}

/**
 * Reads any log file, and decompresses a bundle that has no plain file. Writers remove the plain file only after the
 * compressed one is durable, so this order never misses a bundle. @throws UnreadableError
 */
export async function readDecompressed(read: ReadPublished, path: string): Promise<Uint8Array | undefined> {
  const plain = await read(path);
  if (plain !== undefined || !isFullBundle(path)) return plain;
  const stored = await read(path + ZSTD_SUFFIX);
  if (stored === undefined) return undefined;
  try {
    const bundle = await decompress(stored);
    if (splitBundle(bundle).length !== TILE_WIDTH) throw new Error('it holds no full entry bundle');
    return bundle;
  } catch (error) {
    throw new UnreadableError(`${path}${ZSTD_SUFFIX}`, messageOf(error));
  }
}

/** Decodes the result before returning it, because it becomes the only copy. */
export async function compressBundle(bundle: Uint8Array): Promise<Uint8Array> {
  const stored = await promisify(zstdCompress)(bundle, { ...ENCODING, pledgedSrcSize: bundle.length });
  if (!(await decompress(stored)).equals(bundle)) throw new Error('zstd did not reproduce an entry bundle');
  return stored;
}

async function decompress(stored: Uint8Array): Promise<Buffer> {
  // Node's types do not describe the result of `info`.
  const { buffer, engine } = (await promisify(zstdDecompress)(stored, DECODING)) as unknown as {
    buffer: Buffer;
    engine: { bytesWritten: number };
  };
  if (engine.bytesWritten !== stored.length) throw new Error('bytes follow the zstd frame');
  return buffer;
}
