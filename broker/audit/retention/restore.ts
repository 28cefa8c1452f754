/** Restores archived segments to the log directory, newest first, so that all tools can read them again. */

import { bundlePath, requireBundleOf } from '../publish/pruned-prefix.ts';
import { TlogError } from '../tlog/hash.ts';
import { parseSnapshot, snapshotPath } from '../tlog/heads/snapshot.ts';
import { PRUNED, parsePruned, readPruned, readPruneEntry, verifyPruneEntry } from '../tlog/pruned.ts';
import { MissingError, type PublishedLog, requireTile } from '../tlog/published.ts';
import { TILE_WIDTH } from '../tlog/tile.ts';
import { AtomicFileWriter, type FileToWrite, INCOMING, removeIncoming } from '../write/atomic-files.ts';
import { EVIDENCE } from '../write/evidence-store.ts';
import { filesIn, readIfPresent, type Storage } from '../write/storage.ts';
import { type Archive, archivePath } from './archive.ts';

interface Restored {
  readonly entries: number;
  /** Leaf index at which the log's entries now start. */
  readonly prunedBefore: number;
  /** False if the archive lacks the preceding segment, which may hold requested entries. */
  readonly isComplete: boolean;
}

/**
 * Undoes pruning a segment at a time, until one is entirely before `since` (RFC 3339). Needs the directory lock.
 * @throws TlogError if the archived entries do not match the tree; MissingError; StorageError
 */
export async function restoreArchived(storage: Storage, archive: Archive, since = ''): Promise<Restored> {
  const log = filesIn(storage);
  const files = new AtomicFileWriter(storage);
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
    for (let index = first / TILE_WIDTH; index < end / TILE_WIDTH; index++) {
      const bundle = await archived(archive, first, bundlePath(index));
      const leaves = await requireTile(log, { level: 0, index, width: TILE_WIDTH });
      requireBundleOf(leaves, bundle.bytes, `${archivePath(first, bundle.path)} of the archive`);
      await files.write([bundle]);
    }
    if (first === 0) {
      await storage.remove(PRUNED);
      await storage.syncDirectory('.');
    } else {
      for (const file of await readSegmentStartFiles(log, archive, first)) await files.write([file]);
    }
    end = first;
  }
  return result(end === 0);
}

async function archived(archive: Archive, first: number, path: string): Promise<FileToWrite> {
  const bytes = await readIfPresent(archive.storage, archivePath(first, path));
  if (bytes === undefined) throw new MissingError(`${archivePath(first, path)} is missing from the archive`);
  return { path, bytes };
}

/** Returns the chain head snapshot and `pruned` file that let the log start at `size`. @throws TlogError */
export async function readSegmentStartFiles(
  log: PublishedLog,
  archive: Archive,
  size: number,
): Promise<FileToWrite[]> {
  const snapshot = await archived(archive, size, snapshotPath(size));
  const file = await archived(archive, size, PRUNED);
  const pruned = parsePruned(file.bytes);
  if (pruned.size !== size)
    throw new TlogError(`${archivePath(size, PRUNED)} of the archive belongs to another segment`);
  verifyPruneEntry(pruned, await readPruneEntry(pruned, log));
  Array.from(parseSnapshot(size, snapshot.bytes));
  return [snapshot, file];
}
