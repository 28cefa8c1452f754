/** Puts archived segments back into a log's directory, newest first, so that every tool can read them again. */

import { EVIDENCE } from '../evidence/kept-evidence.ts';
import { bundlePath, requireBundleOf } from '../publish/pruned-prefix.ts';
import { TlogError } from '../tlog/hash.ts';
import { parseSnapshot, snapshotPath } from '../tlog/heads/snapshot.ts';
import { PRUNED, parsePruned, readPruned, recordOf, requireOnRecord } from '../tlog/pruned.ts';
import { MissingError, type PublishedLog, requireTile } from '../tlog/published.ts';
import { TILE_WIDTH } from '../tlog/tile.ts';
import { filesIn, readIfPresent, type Storage } from '../write/storage.ts';
import { INCOMING, removeIncoming, WholeFiles } from '../write/whole-files.ts';
import { type Archive, inSegment } from './archive.ts';

interface Restored {
  readonly entries: number;
  /** Where the log's entries begin now. */
  readonly prunedBefore: number;
  /** False: the archive lacks the segment before that, which may have entries that were asked for. */
  readonly isComplete: boolean;
}

/**
 * The caller holds the directory's lock. After each segment the log is as it was before that one was pruned.
 *
 * @param since RFC 3339: it ends at the first segment that is older altogether
 * @throws TlogError when the archive has other entries than the tree; MissingError; StorageError
 */
export async function restoreArchived(storage: Storage, archive: Archive, since = ''): Promise<Restored> {
  const log = filesIn(storage);
  const files = new WholeFiles(storage);
  await storage.makeDirectory(INCOMING);
  await removeIncoming(storage);
  for (const name of await archive.storage.list(EVIDENCE)) {
    const path = `${EVIDENCE}/${name}`;
    if ((await storage.identify(path)) === undefined)
      await files.write([{ path, bytes: await archive.storage.read(path) }]);
  }
  const found = (await readPruned(log))?.size ?? 0;
  let end = found;
  const result = (isComplete: boolean): Restored => ({ entries: found - end, prunedBefore: end, isComplete });
  for (const first of (await archive.segments()).filter((one) => one < found).reverse()) {
    const seal = await archive.seal(first);
    if (seal === undefined || seal.end < end) break;
    if (seal.to < since) return result(true);
    const archived = async (path: string) => {
      const bytes = await readIfPresent(archive.storage, inSegment(first, path));
      if (bytes === undefined)
        throw new MissingError(`${inSegment(first, path)} is missing from the archive`);
      return { path, bytes };
    };
    for (let index = first / TILE_WIDTH; index < end / TILE_WIDTH; index++) {
      const bundle = await archived(bundlePath(index));
      const leaves = await requireTile(log, { level: 0, index, width: TILE_WIDTH });
      requireBundleOf(leaves, bundle.bytes, `${inSegment(first, bundle.path)} of the archive`);
      await files.write([bundle]);
    }
    if (first === 0) {
      await storage.remove(PRUNED);
      await storage.syncDirectory('.');
    } else {
      const [snapshot, pruned] = [await archived(snapshotPath(first)), await archived(PRUNED)];
      await requireBeginning(log, first, snapshot.bytes, pruned.bytes);
      await files.write([snapshot]);
      await files.write([pruned]);
    }
    end = first;
  }
  return result(end === 0);
}

/** @throws TlogError unless the log can begin at `size` with this snapshot of its heads and this file `pruned` */
async function requireBeginning(
  log: PublishedLog,
  size: number,
  snapshot: Uint8Array,
  file: Uint8Array,
): Promise<void> {
  const pruned = parsePruned(file);
  if (pruned.size !== size)
    throw new TlogError(`${inSegment(size, PRUNED)} of the archive is of another segment`);
  requireOnRecord(pruned, await recordOf(pruned, log));
  Array.from(parseSnapshot(size, snapshot));
}
