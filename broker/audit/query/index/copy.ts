/** Opens a copy of a log for queries, with either a temporary index or a reusable index file. */

import type { DatabaseSync } from 'node:sqlite';
import type { DatabaseIdentity } from '../../../common/fs/database-identity.ts';
import { openPrivateDatabase, openTemporaryDatabase } from '../../../common/fs/private-database.ts';
import { treeRoot } from '../../tlog/proof.ts';
import { readPruned, retainedEntriesOf } from '../../tlog/pruned.ts';
import { type PublishedLog, requireTile } from '../../tlog/published.ts';
import { nodesFromTiles, splitBundle, tileWidth } from '../../tlog/tile.ts';
import { BlockStore, INDEX_FORMAT } from './block-store.ts';
import { type EntrySource, SearchIndex } from './search-index.ts';

/** ASCII `LMcx`. A broker's own index has a different application ID and is rejected here. */
const OWN: DatabaseIdentity = { applicationId: 0x4c4d6378, tables: ['indexed_tree'] };

export interface OpenCopy extends Disposable {
  readonly index: SearchIndex;
  readonly source: EntrySource;
}

/**
 * Clears an index built from a different or longer log. Without `path`, the index is a temporary file.
 * @throws ForeignDatabaseError, TlogError or an SQLite error
 */
export async function openCopy(
  log: PublishedLog,
  treeSize: number,
  path: string | undefined,
  onWarning: (message: string, error: unknown) => void,
): Promise<OpenCopy> {
  const pruned = await readPruned(log);
  const source: EntrySource = {
    size: () => treeSize,
    prunedBefore: () => pruned?.size ?? 0,
    readBundle: async (index) =>
      retainedEntriesOf(pruned, index) ??
      splitBundle(await requireTile(log, { level: 'entries', index, width: tileWidth(treeSize, 0, index) })),
  };
  const db = path === undefined ? openTemporaryDatabase() : openPrivateDatabase(path, OWN);
  try {
    const store = path === undefined ? new BlockStore(db, 0) : await persistentStore(db, log, treeSize);
    return { index: new SearchIndex(store, onWarning), source, [Symbol.dispose]: () => db.close() };
  } catch (error) {
    db.close();
    throw error;
  }
}

async function persistentStore(db: DatabaseSync, log: PublishedLog, treeSize: number): Promise<BlockStore> {
  const nodes = nodesFromTiles((level, index) =>
    requireTile(log, { level, index, width: tileWidth(treeSize, level, index) }),
  );
  const markAt = async (size: number) =>
    `${INDEX_FORMAT} ${Buffer.from(await treeRoot(size, nodes)).toString('base64')}`;
  db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS indexed_tree (id INTEGER PRIMARY KEY CHECK (id = 1), size INTEGER NOT NULL, mark TEXT NOT NULL)`);
  const known = db.prepare('SELECT size, mark FROM indexed_tree').get() as
    | { size: number; mark: string }
    | undefined;
  const isPrefix = known !== undefined && known.size <= treeSize && known.mark === (await markAt(known.size));
  const store = new BlockStore(db, isPrefix ? known.size : 0);
  db.prepare('INSERT OR REPLACE INTO indexed_tree VALUES (1, ?, ?)').run(treeSize, await markAt(treeSize));
  return store;
}
