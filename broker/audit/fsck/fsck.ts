/** Checks every file of a log's directory against its entries, and writes again the tiles of hashes that are wrong. */

import type { Archive } from '../retention/archive.ts';
import { type Finding, Findings } from '../tlog/findings.ts';
import { tilePath } from '../tlog/tile.ts';
import { type LogReport, type Verdict, verifyLog } from '../tlog/verify/verify-log.ts';
import { filesIn, type Storage } from '../write/storage.ts';
import { INCOMING, removeIncoming, WholeFiles } from '../write/whole-files.ts';
import { OtherFiles } from './other-files.ts';

export interface FsckReport extends Pick<LogReport, 'origin' | 'entries' | 'prunedBefore' | 'findings'> {
  /** Tiles of hashes that were derived again and compared. */
  readonly tiles: number;
  /** Entries that are in write-ahead segments alone. */
  readonly unpublished: number;
  /** Pruned entries that the archive has, as they were logged. */
  readonly archived: number;
  /** Tiles of hashes are wrong or missing, and the entries make the root that was signed. */
  readonly isRepairable: boolean;
  readonly verdict: Verdict;
  /** Findings beyond those that are shown. */
  readonly leftOut: number;
}

/** Needs no key, and so says nothing of who signed. The log may grow meanwhile. @throws StorageError */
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
  // Of each kind that was found, some are shown.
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

/**
 * Likewise, after writing the tiles anew if that is all that the tree lacks: tiles are never made to fit changed entries. The
 * caller holds the directory's lock.
 */
export async function fsckAndRepair(
  storage: Storage,
  archive?: Archive,
): Promise<FsckReport & { repaired: number }> {
  const found = await fsck(storage, archive);
  let repaired = 0;
  if (!found.isRepairable) return { ...found, repaired };
  await storage.makeDirectory(INCOMING);
  await removeIncoming(storage);
  const files = new WholeFiles(storage);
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
