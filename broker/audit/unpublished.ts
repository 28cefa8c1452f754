/** Publishes in memory the entries that a crashed broker left in its write-ahead segments. Changes no file. */

import { TREE_HEAD } from './publish/publisher.ts';
import { readEdge, readTail } from './recovery.ts';
import { formatTreeHead, type TreeHead } from './tlog/checkpoint.ts';
import { leafHash } from './tlog/hash.ts';
import { splitBundle, TILE_WIDTH, tilePath } from './tlog/tile.ts';
import type { HashTile } from './tlog/tree-edge.ts';
import type { Storage } from './write/storage.ts';

/** Returns, by path, the files that the broker would have written next. @throws TlogError, StorageError */
export async function unpublishedFiles(
  storage: Storage,
  { origin, treeSize }: Pick<TreeHead, 'origin' | 'treeSize'>,
): Promise<ReadonlyMap<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>();
  const { batches } = await readTail(storage, treeSize, undefined);
  if (batches.length === 0) return files;
  const { edge, bundle } = await readEdge(storage, treeSize);
  const added = batches.flatMap(({ body }) => splitBundle(body));
  const addTile = (tile: HashTile): void => void files.set(tilePath(tile), tile.bytes);
  for (const entry of added) edge.append(leafHash(entry), addTile);
  for (const tile of edge.partialTiles()) addTile(tile);

  const entries = [...splitBundle(bundle), ...added];
  for (let index = Math.floor(treeSize / TILE_WIDTH); entries.length > 0; index++) {
    const next = entries.splice(0, TILE_WIDTH);
    const parts = next.flatMap((entry) => [Uint8Array.of(entry.length >> 8, entry.length & 255), entry]);
    files.set(tilePath({ level: 'entries', index, width: next.length }), Buffer.concat(parts));
  }
  files.set(TREE_HEAD, Buffer.from(formatTreeHead({ origin, treeSize: edge.size, rootHash: edge.root() })));
  return files;
}
