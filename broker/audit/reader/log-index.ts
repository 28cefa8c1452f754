/** The broker's index in SQLite: the blocks that answer questions, and the sums of the uses of each key version. */

import type { DatabaseSync, StatementSync } from 'node:sqlite';
import { clearDamaged, type OwnDatabase } from '../../common/fs/own-database.ts';
import { openPrivateDatabase } from '../../common/fs/private-database.ts';
import type { VersionUse } from '../entry/version-use.ts';
import { BlockStore, INDEX_FORMAT } from '../query/index/block-store.ts';
import { SearchIndex } from '../query/index/search-index.ts';
import type { EntryRow } from '../write/batch.ts';
import { UseSums } from './use-sums.ts';

/** `LMix`. */
const OWN: OwnDatabase = { applicationId: 0x4c4d6978, tables: ['state', 'heads', 'bundles', 'terms'] };
const SCHEMA = `
  CREATE TABLE IF NOT EXISTS state (id INTEGER PRIMARY KEY CHECK (id = 1), size INTEGER NOT NULL, last_hash TEXT NOT NULL);
  -- Empty: an earlier build, after a roll-back, cannot open an index without the tables that it wants to drop.
  CREATE TABLE IF NOT EXISTS heads (unused);
  CREATE TABLE IF NOT EXISTS bundles (unused);
  CREATE TABLE IF NOT EXISTS uses (
    key TEXT NOT NULL, version INTEGER NOT NULL, operation TEXT NOT NULL, generation INTEGER NOT NULL, token TEXT NOT NULL,
    uses INTEGER NOT NULL, unexpiring INTEGER NOT NULL, expiresAt INTEGER NOT NULL, pinnedAt TEXT NOT NULL,
    PRIMARY KEY (key, version, operation, generation, token)
  ) WITHOUT ROWID;
  INSERT OR IGNORE INTO state VALUES (1, 0, '');
  PRAGMA user_version = ${INDEX_FORMAT};`;

/** Rows that are looked at together: a fraction of a millisecond, and soon enough for their objects to die young. */
const ROWS_AT_A_TIME = 128;

/**
 * Finds entries without reading all of them.
 *
 * Not a record: it may be deleted, and is built again from the log.
 */
export class LogIndex {
  readonly search: SearchIndex;
  readonly #db: DatabaseSync;
  #size: number;
  #lastHash: string;
  /** Taken, and not looked at yet. */
  #fresh: EntryRow[] = [];
  #last: EntryRow | undefined;
  /** Of what was taken since the last mark. */
  #open = new UseSums();
  /** What the next `save` writes: the sums up to that entry. */
  #marked: { readonly last: EntryRow; readonly uses: UseSums } | undefined;
  readonly #putUse: StatementSync;
  readonly #putState: StatementSync;

  /**
   * @param path `:memory:` for one that is built at each start
   * @throws Error when another process has it open
   */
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

  /** Entries that it has saved: those before this leaf index. */
  get size(): number {
    return this.#size;
  }

  /** Leaf hash of the last of them, base64url; empty when there is none. */
  get lastHash(): string {
    return this.#lastHash;
  }

  /** Of all entries that it has taken, saved or not. A version can have several sums. */
  versionUses(key: string): VersionUse[] {
    this.#digest();
    const saved = this.#db.prepare('SELECT * FROM uses WHERE key = ?').all(key) as unknown as VersionUse[];
    return [...saved, ...(this.#marked?.uses.of(key) ?? []), ...this.#open.of(key)];
  }

  /** Takes the next durable entries. */
  take(rows: readonly EntryRow[]): void {
    for (const row of rows) this.#fresh.push(row);
    if (this.#fresh.length >= ROWS_AT_A_TIME) this.#digest();
  }

  /** The next `save` ends with what was taken so far: an index that is ahead of the published tree is made anew at a start. */
  mark(): void {
    this.#digest();
    if (this.#last === undefined) return;
    const uses = this.#marked?.uses ?? new UseSums();
    uses.merge(this.#open);
    this.#marked = { last: this.#last, uses };
    this.#open = new UseSums();
    this.#last = undefined;
  }

  /** In one transaction. @throws what SQLite throws; nothing is forgotten then */
  save(): void {
    if (this.#marked === undefined) return;
    const { last, uses } = this.#marked;
    this.#advance(last.leaf + 1, last.hash, uses.all());
    this.#marked = undefined;
  }

  /** Takes and saves published entries, from leaf index `size` on. */
  add(rows: readonly EntryRow[]): void {
    this.take(rows);
    this.mark();
    this.save();
  }

  #digest(): void {
    const rows = this.#fresh;
    this.#fresh = [];
    this.#last = rows.at(-1) ?? this.#last;
    for (const row of rows) this.#open.add(row);
    this.search.add(rows);
  }

  /** Begins anew behind entries that are pruned. @param uses the sums of all of those */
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

  /** Forgets the sums, to be made again. Blocks stay: the entries are the same. */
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
    if (path === ':memory:' || !isDamage(error)) throw error;
    // It is no record: what cannot be read is built again.
    clearDamaged(path, OWN);
    return prepareDatabase(path);
  }
}

function prepareDatabase(path: string): DatabaseSync {
  const db = openPrivateDatabase(path, OWN);
  try {
    // NORMAL: after a loss of power it may be older, never broken; what is missing is read from the log.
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
function isDamage(error: unknown): boolean {
  return error instanceof Error && 'errcode' in error && (error.errcode === 11 || error.errcode === 26);
}
