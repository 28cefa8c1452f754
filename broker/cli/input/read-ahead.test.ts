import { expect, it } from 'vitest';
import { TILE_WIDTH, tilePath } from '../../audit/tlog/tile.ts';
import { withReadAhead } from './read-ahead.ts';

const bundle = (index: number, width = TILE_WIDTH) => tilePath({ level: 'entries', index, width });

async function openLog(bundles: number, broken?: string) {
  const requested: string[] = [];
  const log = withReadAhead({
    missingFileHint: '',
    treeSize: async () => 0,
    async read(path) {
      if (path === 'treehead') return Buffer.from(`origin\n${bundles * TILE_WIDTH + 7}\n`);
      requested.push(path);
      if (path === broken) throw new Error('unreadable');
      return Buffer.from(path);
    },
  });
  await log.read('treehead');
  return { log, requested };
}

it('requests each bundle once, at most four ahead, and none beyond the tree', async () => {
  const { log, requested } = await openLog(11);
  const paths = [...Array.from({ length: 11 }, (_, i) => bundle(i)), bundle(11, 7)];
  const ahead = [];
  for (const [i, path] of paths.entries()) {
    expect(String(await log.read(path))).toBe(path);
    ahead.push(requested.length - 1 - i);
  }
  expect(requested).toEqual(paths);
  expect(Math.max(...ahead)).toBe(4);
});

it('reports a failure with the bundle that it belongs to', async () => {
  const { log } = await openLog(3, bundle(1));
  expect(String(await log.read(bundle(0)))).toBe(bundle(0));
  await expect(log.read(bundle(1))).rejects.toThrow('unreadable');
  expect(String(await log.read(bundle(2)))).toBe(bundle(2));
});
