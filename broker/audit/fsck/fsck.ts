/** Checks every file in a log directory against the entries, and rebuilds damaged hash tiles. */

import type { Archive } from '../retention/archive.ts';
import { type Finding, Findings } from '../tlog/findings.ts';
import { tilePath } from '../tlog/tile.ts';
import { type LogReport, type Verdict, verifyLog } from '../tlog/verify/verify-log.ts';
import { AtomicFileWriter, INCOMING, removeIncoming } from '../write/atomic-files.ts';
import { filesIn, type Storage } from '../write/storage.ts';
import { OtherFiles } from './other-files.ts';

export interface FsckReport extends Pick<LogReport, 'origin' | 'entries' | 'prunedBefore' | 'findings'> {
  readonly tiles: number;
  /** Number of entries that exist only in write-ahead segments. */
  readonly unpublished: number;
  /** Number of pruned entries that are intact in the archive. */
  readonly archived: number;
  /** True if only hash tiles are damaged or missing, and the entries still hash to the signed root. */
  readonly isRepairable: boolean;
  readonly verdict: Verdict;
  readonly leftOut: number;
}

/** Checks integrity but not signatures. Safe to run while the log grows. @throws StorageError */
export async function fsck(storage: Storage, archive?: Archive): Promise<FsckReport> {
  const findings = new Findings();
  const others = new OtherFiles(storage, findings);
  let tiles = 0;
  const tree = await verifyLog({
    ...filesIn(storage),
    readArchived: archive && ((index) => archive.readBundle(index)),
    onEntry: (_, bytes) => others.noteEntry(bytes),
    onTile: async () => {
      tiles++;
      await others.checkEvidence();
    },
  });
  await others.checkPartials('tile', tree.treeSize);
  await others.checkSnapshots(tree.prunedBefore);
  const unpublished = await others.checkSegments();
  const archived = archive === undefined ? 0 : await others.checkArchive(archive, tree);
  // Every kind that occurred has at least one finding in the list.
  const ofTree = tree.findings.filter(({ severity }) => severity !== 'notice');
  const all = [...ofTree, ...findings.shown];
  const has = (weight: Finding['severity']) => all.some(({ severity }) => severity === weight);
  const counts = [...new Set(all.map(({ kind }) => kind))].map(
    (kind) => (tree.leftOut[kind] ?? 0) + (findings.leftOut[kind] ?? 0),
  );
  return {
    origin: tree.origin,
    entries: tree.entries,
    prunedBefore: tree.prunedBefore,
    tiles,
    unpublished,
    archived,
    isRepairable: ofTree.length > 0 && ofTree.every(({ kind }) => kind === 'tile' || kind === 'missing-tile'),
    verdict: has('problem') ? 'changed' : has('missing') ? 'incomplete' : 'sound',
    findings: all,
    leftOut: counts.reduce((sum, count) => sum + count, 0),
  };
}

/** Rebuilds hash tiles if they are the only problem, never to match modified entries. Needs the directory lock. */
export async function fsckAndRepair(
  storage: Storage,
  archive?: Archive,
): Promise<FsckReport & { repaired: number }> {
  const found = await fsck(storage, archive);
  let repaired = 0;
  if (!found.isRepairable) return { ...found, repaired };
  await storage.makeDirectory(INCOMING);
  await removeIncoming(storage);
  const files = new AtomicFileWriter(storage);
  await verifyLog({
    ...filesIn(storage),
    readArchived: archive && ((index) => archive.readBundle(index)),
    onTile: async (tile, isPublished) => {
      if (isPublished) return;
      await files.write([{ path: tilePath(tile), bytes: tile.bytes }]);
      repaired++;
    },
  });
  return { ...(await fsck(storage, archive)), repaired };
}
