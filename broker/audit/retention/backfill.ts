/** Compresses the entry bundles that were published while compression was off. */

import { bundlePath, requireBundleOf } from '../publish/pruned-prefix.ts';
import type { Publisher } from '../publish/publisher.ts';
import { TILE_WIDTH } from '../tlog/tile.ts';
import { parentOf } from '../write/atomic-files.ts';
import type { Storage } from '../write/storage.ts';

/** Must not overlap with pruning, which deletes the same files. Stops at the next bundle once `isWanted` is false. */
export async function compressPlainBundles(
  storage: Storage,
  publisher: Publisher,
  isWanted: () => boolean,
  onWarning: (message: string, error: unknown) => void,
): Promise<void> {
  const end = Math.floor(publisher.treeSize / TILE_WIDTH);
  let listed = { directory: '', names: new Set<string>() };
  for (let index = publisher.prunedBefore / TILE_WIDTH; index < end && isWanted(); index++) {
    const path = bundlePath(index);
    const directory = parentOf(path);
    if (directory !== listed.directory) listed = { directory, names: new Set(await storage.list(directory)) };
    if (!listed.names.has(path.slice(directory.length + 1))) continue;
    const [bytes, leaves] = [await storage.read(path), await publisher.readTile(0, index)];
    try {
      requireBundleOf(leaves, bytes, path);
    } catch (error) {
      onWarning(`${path} of the audit log is damaged, and was not compressed`, error);
      continue;
    }
    await publisher.files.write([{ path, bytes }]);
  }
}
