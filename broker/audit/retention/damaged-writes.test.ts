import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { TILE_WIDTH } from '../tlog/tile.ts';
import { FileStorage } from '../write/file-storage.ts';
import { Archive } from './archive.ts';
import { compressPlainBundles } from './backfill.ts';

it('fails to archive a file that reads back with other content', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-archive-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const archive = new Archive(new FileStorage(directory));
  await archive.claim('example.org/log', () => undefined);
  vi.spyOn(archive.storage, 'read').mockResolvedValue(Buffer.from('damaged'));
  await expect(archive.put('file', Buffer.from('entries'))).rejects.toThrow('does not read back');
});

it('does not compress a bundle that differs from the tree', async () => {
  const storage = { list: async () => ['000'], read: async () => Buffer.from('\0\x01x'.repeat(TILE_WIDTH)) };
  const files = { write: vi.fn() };
  const publisher = {
    treeSize: TILE_WIDTH,
    prunedBefore: 0,
    files,
    readTile: async () => Buffer.alloc(32 * TILE_WIDTH),
  };
  const causes: string[] = [];
  await compressPlainBundles(
    storage,
    publisher,
    () => true,
    (_, cause) => causes.push(String(cause)),
  );
  expect(causes).toEqual([expect.stringContaining('does not hold the entries that were logged')]);
  expect(files.write).not.toHaveBeenCalled();
});
