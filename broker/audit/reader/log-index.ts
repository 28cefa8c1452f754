/** Maintains the broker's SQLite index, which holds the query blocks and the usage totals of each key version. */

import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { clearDamaged, type DatabaseIdentity } from '../../common/fs/database-identity.ts';
import { openPrivateDatabase } from '../../common/fs/private-database.ts';
import type { VersionUse } from '../entry/version-use.ts';
import { BlockStore, INDEX_FORMAT } from '../query/index/block-store.ts';
import { SearchIndex } from '../query/index/search-index.ts';
import type { EntryRow } from '../write/batch.ts';
import { UseSums } from './use-sums.ts';

/** ASCII `LMix`. The tables are those of an index without an application id. */
const OWN: DatabaseIdentity = { applicationId: 0x4c4d6978, tables: ['state', 'heads', 'bundles', 'terms'] };
const SCHEMA = `
  CREATE TABLE IF NOT EXISTS state (id INTEGER PRIMARY KEY CHECK (id = 1), size INTEGER NOT NULL, last_hash TEXT NOT NULL);
  CREATE TABLE IF NOT EXISTS uses (
    key TEXT NOT NULL, version INTEGER NOT NULL, operation TEXT NOT NULL, generation INTEGER NOT NULL, token TEXT NOT NULL,
    uses INTEGER NOT NULL, unexpiring INTEGER NOT NULL, expiresAt INTEGER NOT NULL, pinnedAt TEXT NOT NULL,
    PRIMARY KEY (key, version, operation, generation, token)
  ) WITHOUT ROWID;
  INSERT OR IGNORE INTO state VALUES (1, 0, '');
  PRAGMA user_version = ${INDEX_FORMAT};`;

/** A batch takes well under a millisecond, and its objects are freed in V8's young generation. */
const ROWS_AT_A_TIME = 128;

/** The index is a cache, not a source of truth. If it is deleted, the broker rebuilds it from the log. */
export class LogIndex {
  readonly search: SearchIndex;
  readonly #db: DatabaseSync;
  #size: number;
  #lastHash: string;
  #pending: EntryRow[] = [];
  #last: EntryRow | undefined;
  /** Totals for the rows received since the last `mark`. */
  #open = new UseSums();
  /** The totals up to entry `last`, which the next `save` writes. */
  #marked: { readonly last: EntryRow; readonly uses: UseSums } | undefined;
  readonly #putUse: StatementSync;
  readonly #putState: StatementSync;

  /** A `:memory:` index is rebuilt at each start. @throws Error if another process has the index open */
  constructor(path: string, onWarning: (message: string, error: unknown) => void = () => undefined) {
    this.#db = openDatabase(path);
    const state = this.#db.prepare('SELECT size, last_hash FROM state').get();
    this.#size = Number(state?.size);
    this.#lastHash = String(state?.last_hash);
    this.search = new SearchIndex(new BlockStore(this.#db, this.#size), onWarning);
    this.#putUse = this.#db.prepare(
      `INSERT INTO uses VALUES (:key, :version, :operation, :generation, :token, :uses, :unexpiring, :expiresAt, :pinnedAt)
       ON CONFLICT DO UPDATE SET uses = uses + :uses, unexpiring = unexpiring + :unexpiring,
         expiresAt = max(expiresAt, :expiresAt), pinnedAt = max(pinnedAt, :pinnedAt)`,
    );
    this.#putState = this.#db.prepare('UPDATE state SET size = ?, last_hash = ?');
  }

  /** Number of entries covered by the saved index. */
  get size(): number {
    return this.#size;
  }

  /** Leaf hash of the last saved entry, base64url. Empty if there is none. */
  get lastHash(): string {
    return this.#lastHash;
  }

  /** Returns totals over all received entries, saved or not. A version may have several records. */
  versionUses(key: string): VersionUse[] {
    this.indexPending();
    const saved = this.#db.prepare('SELECT * FROM uses WHERE key = ?').all(key) as unknown as VersionUse[];
    return [...saved, ...(this.#marked?.uses.of(key) ?? []), ...this.#open.of(key)];
  }

  /** Returns the keys that any received entry has used for one of the operations, with duplicates. */
  keysUsedFor(operations: readonly string[]): string[] {
    this.indexPending();
    const saved = this.#db
      .prepare('SELECT DISTINCT key FROM uses WHERE operation IN (SELECT value FROM json_each(?))')
      .all(JSON.stringify(operations));
    const unsaved = [...(this.#marked?.uses.all() ?? []), ...this.#open.all()];
    const matching = unsaved.filter(({ operation }) => operations.includes(operation));
    return [...saved, ...matching].map(({ key }) => String(key));
  }

  take(rows: readonly EntryRow[]): void {
    for (const row of rows) this.#pending.push(row);
    if (this.#pending.length >= ROWS_AT_A_TIME) this.indexPending();
  }

  /** Limits the next `save` to the entries so far. An index ahead of the published tree is rebuilt at startup. */
  mark(): void {
    this.indexPending();
    if (this.#last === undefined) return;
    const uses = this.#marked?.uses ?? new UseSums();
    uses.merge(this.#open);
    this.#marked = { last: this.#last, uses };
    this.#open = new UseSums();
    this.#last = undefined;
  }

  /** Saves the marked totals in one transaction. @throws an SQLite error; the totals then stay in memory */
  save(): void {
    if (this.#marked === undefined) return;
    const { last, uses } = this.#marked;
    this.#advance(last.leaf + 1, last.hash, uses.all());
    this.#marked = undefined;
  }

  /** Indexes and saves published entries, which must start at leaf index `size`. */
  add(rows: readonly EntryRow[]): void {
    this.take(rows);
    this.mark();
    this.save();
  }

  /** Indexes the buffered rows. Until then, a query reads and parses their entries. */
  indexPending(): void {
    const rows = this.#pending;
    this.#pending = [];
    this.#last = rows.at(-1) ?? this.#last;
    for (const row of rows) this.#open.add(row);
    this.search.add(rows);
  }

  /** Resets the index to start after the pruned entries. @param uses the totals of all pruned entries */
  beginAt(size: number, lastHash: string, uses: readonly VersionUse[]): void {
    this.clear();
    this.#advance(size, lastHash, uses);
  }

  #advance(size: number, lastHash: string, uses: readonly VersionUse[]): void {
    this.#db.exec('BEGIN');
    try {
      for (const use of uses) this.#putUse.run({ ...use });
      this.#putState.run(size, lastHash);
      this.#db.exec('COMMIT');
    } catch (error) {
      if (this.#db.isTransaction) this.#db.exec('ROLLBACK');
      throw error;
    }
    this.#size = size;
    this.#lastHash = lastHash;
  }

  /** Clears the totals so that they can be rebuilt. Keeps the blocks, because the entries have not changed. */
  clear(): void {
    this.#db.exec("DELETE FROM uses; UPDATE state SET size = 0, last_hash = ''");
    this.#size = 0;
    this.#lastHash = '';
  }

  close(): void {
    this.#db.close();
  }
}

function openDatabase(path: string): DatabaseSync {
  try {
    return prepareDatabase(path);
  } catch (error) {
    if (path === ':memory:' || !isCorruption(error)) throw error;
    // The index is only a cache, so rebuild it if it is corrupt.
    clearDamaged(path, OWN);
    return prepareDatabase(path);
  }
}

function prepareDatabase(path: string): DatabaseSync {
  const db = openPrivateDatabase(path, OWN);
  try {
    // With NORMAL, a power loss can leave the index stale but not corrupt. The missing part is read from the log.
    db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;');
    const { user_version: found } = db.prepare('PRAGMA user_version').get() ?? {};
    const stale = found === INDEX_FORMAT ? [] : ['uses', 'blocks', 'columns', ...OWN.tables];
    db.exec(
      `BEGIN IMMEDIATE; ${stale.map((table) => `DROP TABLE IF EXISTS ${table};`).join('')} ${SCHEMA} COMMIT`,
    );
    return db;
  } catch (error) {
    db.close();
    throw error;
  }
}

// SQLITE_CORRUPT and SQLITE_NOTADB.
function isCorruption(error: unknown): boolean {
  return error instanceof Error && 'errcode' in error && (error.errcode === 11 || error.errcode === 26);
}
