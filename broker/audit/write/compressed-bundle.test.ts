import { zstdCompressSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { compressBundle, readDecompressed } from './compressed-bundle.ts';

const PATH = 'tile/entries/000';
const bundleOf = (entries: number) => Buffer.from('\0\x02{}'.repeat(entries));
const read = (stored: Uint8Array, path = PATH) =>
  readDecompressed(async (name) => (name.endsWith('.zst') ? stored : undefined), path);
const FULL = await compressBundle(bundleOf(256));

it('reads a compressed file only in place of a full entry bundle', async () => {
  expect(await read(FULL)).toEqual(bundleOf(256));
  expect(await read(FULL, 'checkpoint')).toBeUndefined();
});

it.each([
  ['has too few entries', () => zstdCompressSync(bundleOf(255)), 'no full entry bundle'],
  ['hides bytes after its frame', () => Buffer.concat([FULL, Buffer.from('hidden')]), 'bytes follow'],
  ['expands beyond the largest bundle', () => zstdCompressSync(Buffer.alloc(17 << 20, 0xff)), 'larger than'],
])('rejects a compressed file that %s', async (_what, stored, message) => {
  await expect(read(stored())).rejects.toThrow(message);
});
