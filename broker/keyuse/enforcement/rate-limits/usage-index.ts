/** Maintains `limits.db`, an index of audited charges and request ids, so that startup need not read the whole log. */

import type { DatabaseSync, StatementSync } from 'node:sqlite';
import type { UsageSpan } from '../../../../policy/counting/smooth-window.ts';
import { clearDamaged, type DatabaseIdentity } from '../../../common/fs/database-identity.ts';
import { openPrivateDatabase } from '../../../common/fs/private-database.ts';
import { KEYED_DIGEST_BYTES } from '../../../state/tables/request-rows.ts';
import type { LoggedCharge } from './charges.ts';
import type { UsageHistory } from './memory-limits.ts';
import { toUsageSlices } from './usage-slices.ts';

export interface LoggedUsage {
  readonly leafIndex: number;
  /** Unix milliseconds. */
  readonly timeMs: number;
  /** Empty if the operation did not run (`performed: no`), because its charges were released. */
  readonly charges: readonly LoggedCharge[];
  /** Set if the request had an id, so that a retry is not counted again. */
  readonly request?: LoggedRequest | undefined;
}

interface LoggedRequest {
  /** The caller's SPIFFE ID. */
  readonly subject: string;
  /** The caller's `request_id`, in base64url. */
  readonly id: string;
  /** Distinguishes the request from a different one with the same id. */
  readonly digest: string;
  readonly rule: string;
  /** True if it made a durable reservation. The index must then keep its entry as long as that record lasts. */
  readonly isDurable: boolean;
  /** True if the entry repeats no other. It then replaces the entry of any previous use under this id. */
  readonly startsUse?: boolean;
}

export interface UsageLog {
  /** The first line of its checkpoints. A different origin means a different history. */
  readonly origin: string;
  /** The number of durable entries. */
  readonly size: number;
  /** Yields entries in order. It may skip those without charges. */
  read(fromLeaf: number): AsyncIterable<LoggedUsage>;
  /** Returns a leaf index before which all entries are older than `timeMs`. 0 is always valid. */
  firstLeafSince(timeMs: number): number;
}

interface CatchUpOptions {
  /**
   * How far back a rebuild reads: the longest `per` in the policy. If omitted, it reads the whole log, which budgets
   * need if their own state is lost too.
   */
  readonly reachBackMs?: number | undefined;
}

interface CaughtUp {
  readonly rebuilt: string | undefined;
  readonly fromLeaf: number;
  /** The number of entries with charges. */
  readonly counted: number;
}

interface BudgetTotal {
  readonly counter: string;
  readonly subject: string;
  readonly amount: number;
}

const FORMAT = 1;
/** The application id is `LMus` in ASCII. */
const OWN: DatabaseIdentity = { applicationId: 0x4c4d7573, tables: ['state', 'usage'] };
const SCHEMA = `
  CREATE TABLE IF NOT EXISTS state (id INTEGER PRIMARY KEY CHECK (id = 1), origin TEXT NOT NULL, size INTEGER NOT NULL);
  CREATE TABLE IF NOT EXISTS usage (
    counter TEXT NOT NULL, subject TEXT NOT NULL, per_ms INTEGER NOT NULL, slice INTEGER NOT NULL,
    start_ms INTEGER NOT NULL, last_ms INTEGER NOT NULL, amount INTEGER NOT NULL,
    PRIMARY KEY (counter, subject, per_ms, slice)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS request (
    subject TEXT NOT NULL, id TEXT NOT NULL, leaf INTEGER NOT NULL, digest TEXT NOT NULL, rule TEXT NOT NULL,
    lasting INTEGER NOT NULL, until INTEGER NOT NULL, PRIMARY KEY (subject, id)
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS gap (id INTEGER PRIMARY KEY);
  CREATE INDEX IF NOT EXISTS request_until ON request (lasting, until);
  CREATE INDEX IF NOT EXISTS usage_end ON usage (last_ms + per_ms) WHERE per_ms > 0;
  INSERT OR IGNORE INTO state VALUES (1, '', 0);
  PRAGMA user_version = ${FORMAT};`;
const MAX_BATCH = 5000;
const MAX_PENDING = 200_000;
/** How long a request stays indexed. Those with durable reservations stay an hour longer than their state rows. */
const REQUEST_MS = 15 * 60_000;
const DURABLE_REQUEST_MS = 25 * 3_600_000;
/** The limit for each of the two kinds. It exceeds the number of rows that the state database keeps. */
const MAX_REQUESTS = 120_000;

/**
 * The audit log is the source of truth, so this file may be deleted at any time. It is complete up to `size` and never
 * ahead of the log. After a crash, the next start reads unflushed charges from the log. The database uses WAL without a
 * sync per commit, so a power loss can leave it stale but never torn.
 */
export class UsageIndex implements UsageHistory {
  readonly #db: DatabaseSync;
  #findStatement: StatementSync | undefined;
  #subjectsStatement: StatementSync | undefined;
  #size = 0;
  #damage: string | undefined;
  /** Usage not yet written, in the order of `record` calls, which can differ from the log's order. */
  #pending: LoggedUsage[] = [];
  #unlogged: LoggedUsage[] = [];
  readonly #pendingRequests = new Map<string, LoggedUsage>();
  #isBehind = false;
  /** The log's size at the previous `flush`. */
  #settled = 0;
  readonly #keptUpTo: () => number;

  /**
   * @param path `:memory:` gives an index that is rebuilt at each start
   * @param keptUpTo returns the time up to which usage is kept, even if it seems to have left its window
   */
  constructor(path: string, keptUpTo: () => number = () => Number.NEGATIVE_INFINITY) {
    this.#keptUpTo = keptUpTo;
    let db: DatabaseSync;
    try {
      db = open(path);
    } catch (error) {
      if (path === ':memory:' || !isDamage(error)) throw error;
      this.#damage = 'it was damaged';
      clearDamaged(path, OWN);
      db = open(path);
    }
    this.#db = db;
  }

  /** The index covers all entries before this leaf index. */
  get size(): number {
    return this.#size;
  }

  /** Moves stored usage forward with a clock step, so that it does not age by that step. Call it before `catchUp`. */
  shift(byMs: number): void {
    this.#db
      .prepare('UPDATE usage SET start_ms = start_ms + ?1, last_ms = last_ms + ?1 WHERE per_ms > 0')
      .run(byMs);
  }

  /**
   * Reads the missing entries. Call it once, before the index is used. Usage later than `nowMs` is moved back to it.
   * @throws if the log cannot be read. The index is then incomplete and must not be used for limits.
   */
  async catchUp(log: UsageLog, nowMs: number, options: CatchUpOptions = {}): Promise<CaughtUp> {
    const target = log.size;
    const rebuilt = this.#damage ?? this.#mismatch(log.origin, target);
    if (rebuilt !== undefined) {
      this.#db.exec('DELETE FROM usage; DELETE FROM request; DELETE FROM gap');
      this.#db.prepare('UPDATE state SET origin = ?, size = 0').run(log.origin);
      this.#size =
        options.reachBackMs === undefined
          ? 0
          : Math.min(target, log.firstLeafSince(nowMs - options.reachBackMs));
      this.#damage = undefined;
    }
    const fromLeaf = this.#size;
    let counted = 0;
    let batch: LoggedUsage[] = [];
    for await (const usage of log.read(fromLeaf)) {
      if (usage.leafIndex < this.#size || usage.leafIndex >= target || isEmpty(usage)) continue;
      counted++;
      batch.push(usage);
      if (batch.length >= MAX_BATCH) {
        this.#write(batch, usage.leafIndex + 1, nowMs);
        batch = [];
      }
    }
    this.#write(batch, target, nowMs);
    this.#settled = target;
    const now = Math.ceil(nowMs);
    this.#db
      .prepare(
        'UPDATE usage SET start_ms = min(start_ms, $now), last_ms = $now WHERE per_ms > 0 AND last_ms > $now',
      )
      .run({ $now: now });
    this.prune(nowMs);
    return { rebuilt, fromLeaf, counted };
  }

  /** Buffers an entry's usage. Call it once the entry is durable. */
  record(usage: LoggedUsage): void {
    if (isEmpty(usage) || usage.leafIndex < this.#size) return;
    if (this.#pending.length >= MAX_PENDING) this.#isBehind = true;
    if (!this.#isBehind) {
      this.#pending.push(usage);
      this.#notePending(usage);
    } else if (this.#pending.length > 0) {
      this.#pending = [];
      this.#pendingRequests.clear();
    }
  }

  #notePending(usage: LoggedUsage): void {
    const { request } = usage;
    if (request === undefined) return;
    const name = nameOf(request);
    if (request.startsUse !== true && this.#pendingRequests.has(name)) return;
    this.#pendingRequests.set(name, usage);
  }

  /** Buffers usage without an audit entry, such as a verification. Only the index holds it, so a rebuild loses it. */
  recordUnlogged(timeMs: number, charges: readonly LoggedCharge[]): void {
    if (this.#unlogged.length < MAX_PENDING) this.#unlogged.push({ leafIndex: this.#size, timeMs, charges });
  }

  /** Returns the first audit entry of the id's latest use. @throws if the index cannot be read */
  find(subject: string, id: string): (LoggedRequest & { readonly leafIndex: number }) | undefined {
    const usage = this.#pendingRequests.get(nameOf({ subject, id }));
    const pending = usage?.request && { ...usage.request, leafIndex: usage.leafIndex };
    if (pending?.startsUse === true) return pending;
    return this.#findWritten(subject, id) ?? pending;
  }

  #findWritten(subject: string, id: string): (LoggedRequest & { readonly leafIndex: number }) | undefined {
    this.#findStatement ??= this.#db.prepare(
      'SELECT leaf, digest, rule, lasting FROM request WHERE subject = ? AND id = ?',
    );
    const row = this.#findStatement.get(subject, id);
    return row === undefined
      ? undefined
      : {
          subject,
          id,
          leafIndex: Number(row.leaf),
          digest: String(row.digest),
          rule: String(row.rule),
          isDurable: row.lasting === 1,
        };
  }

  /** True if an indexed request has a digest that is keyed with the request secret. */
  hasKeyedDigests(): boolean {
    const search = this.#db.prepare(
      'SELECT 1 FROM request WHERE lasting = ? AND length(digest) = ? ORDER BY until LIMIT 1',
    );
    const characters = Math.ceil((KEYED_DIGEST_BYTES * 4) / 3);
    return [1, 0].some((lasting) => search.get(lasting, characters) !== undefined);
  }

  /** True if writes failed for so long that the buffer was dropped. The next start rereads those entries. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /**
   * Writes the usage of entries that were durable at the previous call; newer ones may not have reached `record` yet.
   * Call it about once a second. @throws if the write fails; the next call retries
   */
  flush(logSize: number, nowMs: number): void {
    const upTo = this.#settled;
    if (upTo > this.#size && !this.#isBehind) {
      const due = this.#pending.filter(({ leafIndex }) => leafIndex < upTo);
      this.#write(due, upTo, nowMs);
      for (const [name, { leafIndex }] of this.#pendingRequests) {
        if (leafIndex < upTo) this.#pendingRequests.delete(name);
      }
      this.#pending = this.#pending.filter(({ leafIndex }) => leafIndex >= upTo);
    }
    this.#settled = Math.max(this.#settled, logSize);
    if (this.#unlogged.length === 0) return;
    this.#write(this.#unlogged, this.#size, nowMs);
    this.#unlogged = [];
  }

  usage(counter: string, subject: string, perMs: number, nowMs: number): UsageSpan[] {
    const rows = this.#db
      .prepare(
        `SELECT start_ms, last_ms, amount FROM usage
         WHERE counter = ? AND subject = ? AND per_ms = ? AND last_ms > ? ORDER BY slice`,
      )
      .all(counter, subject, perMs, Math.floor(nowMs) - perMs);
    return rows.map((row) => ({
      startMs: Number(row.start_ms),
      lastMs: Number(row.last_ms),
      amount: Number(row.amount),
    }));
  }

  subjects(counter: string, perMs: number, nowMs: number): string[] {
    this.#subjectsStatement ??= this.#db.prepare(
      'SELECT DISTINCT subject FROM usage WHERE counter = ? AND per_ms = ? AND last_ms > ?',
    );
    const rows = this.#subjectsStatement.all(counter, perMs, Math.floor(nowMs) - perMs);
    return rows.map((row) => String(row.subject));
  }

  /** Yields each budget's total usage according to the audit log. */
  *budgetTotals(): Generator<BudgetTotal> {
    for (const row of this.#db
      .prepare('SELECT counter, subject, amount FROM usage WHERE per_ms = 0')
      .iterate())
      yield { counter: String(row.counter), subject: String(row.subject), amount: Number(row.amount) };
  }

  /** Forgets the totals of the budgets that admit nothing any more. It seeks to each counter, and reads no other row. */
  dropBudgets(isClosed: (counter: string) => boolean): void {
    const next = this.#db.prepare('SELECT counter FROM usage WHERE counter > ? ORDER BY counter LIMIT 1');
    const drop = this.#db.prepare('DELETE FROM usage WHERE counter = ? AND per_ms = 0');
    for (let row = next.get(''); row !== undefined; row = next.get(String(row.counter))) {
      if (isClosed(String(row.counter))) drop.run(String(row.counter));
    }
  }

  /** Records that `catchUp` is skipping pruned entries. The mark survives a crash and lasts until `closeGap`. */
  noteGap(): void {
    this.#db.exec('INSERT OR IGNORE INTO gap VALUES (1)');
  }

  get hasGap(): boolean {
    return this.#db.prepare('SELECT id FROM gap').get() !== undefined;
  }

  /** Raises the budget totals to these values, which include the skipped entries. */
  closeGap(totals: Iterable<BudgetTotal>): void {
    const put = this.#db.prepare(
      'INSERT INTO usage VALUES (?, ?, 0, 0, 0, 0, ?) ON CONFLICT DO UPDATE SET amount = max(amount, excluded.amount)',
    );
    for (const { counter, subject, amount } of totals) put.run(counter, subject, amount);
    this.#db.exec('DELETE FROM gap');
  }

  /** Removes usage that has left its window, and expired or excess requests. */
  prune(nowMs: number): void {
    this.#db
      .prepare('DELETE FROM usage WHERE per_ms > 0 AND last_ms + per_ms <= ? AND last_ms > ?')
      .run(Math.floor(nowMs), this.#keptUpTo());
    for (const lasting of [0, 1]) {
      this.#db
        .prepare('DELETE FROM request WHERE lasting = ? AND until <= ?')
        .run(lasting, Math.floor(nowMs));
      // Keep only the newest requests. The subquery finds the cut-off through the `request_until` index.
      this.#db
        .prepare(
          `DELETE FROM request WHERE lasting = ?1 AND until <
           (SELECT until FROM request WHERE lasting = ?1 ORDER BY until DESC LIMIT 1 OFFSET ?2)`,
        )
        .run(lasting, MAX_REQUESTS);
    }
  }

  /** Writes all buffered usage and closes the database. Call it after the last entry. */
  close(logSize: number, nowMs: number): void {
    try {
      this.flush(logSize, nowMs);
      this.flush(logSize, nowMs);
    } finally {
      this.#db.close();
    }
  }

  #mismatch(origin: string, logSize: number): string | undefined {
    const row = this.#db.prepare('SELECT origin, size FROM state').get();
    this.#size = Number(row?.size);
    if (this.#size === 0) return row?.origin === origin ? undefined : 'it was new';
    if (row?.origin !== origin) return 'it belongs to another log';
    if (this.#size > logSize) return 'it was ahead of the log';
    return undefined;
  }

  #write(usages: readonly LoggedUsage[], size: number, nowMs: number): void {
    const rows = toUsageSlices(usages, nowMs);
    this.#db.exec('BEGIN IMMEDIATE');
    try {
      const put = this.#db.prepare(
        `INSERT INTO usage VALUES (?, ?, ?, ?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET start_ms = min(start_ms, excluded.start_ms),
           last_ms = max(last_ms, excluded.last_ms), amount = amount + excluded.amount`,
      );
      for (const { counter, subject, perMs, slice, startMs, lastMs, amount } of rows)
        put.run(counter, subject, perMs, slice, startMs, lastMs, amount);
      this.#writeRequests(usages, nowMs);
      this.#db.prepare('UPDATE state SET size = ?').run(size);
      this.#db.exec('COMMIT');
    } catch (error) {
      if (this.#db.isTransaction) this.#db.exec('ROLLBACK');
      throw error;
    }
    this.#size = size;
  }

  #writeRequests(usages: readonly LoggedUsage[], nowMs: number): void {
    const add = this.#db.prepare('INSERT OR IGNORE INTO request VALUES (?, ?, ?, ?, ?, ?, ?)');
    const replace = this.#db.prepare('INSERT OR REPLACE INTO request VALUES (?, ?, ?, ?, ?, ?, ?)');
    for (const { leafIndex, timeMs, request } of usages) {
      if (request === undefined) continue;
      const { subject, id, digest, rule, isDurable, startsUse } = request;
      const until = Math.ceil(timeMs) + (isDurable ? DURABLE_REQUEST_MS : REQUEST_MS);
      if (until <= nowMs) continue;
      const put = startsUse === true ? replace : add;
      put.run(subject, id, leafIndex, digest, rule, isDurable ? 1 : 0, until);
    }
  }
}

function isEmpty({ charges, request }: LoggedUsage): boolean {
  return charges.length === 0 && request === undefined;
}

function nameOf({ subject, id }: Pick<LoggedRequest, 'subject' | 'id'>): string {
  return `${id} ${subject}`;
}

function open(path: string): DatabaseSync {
  const db = openPrivateDatabase(path, OWN);
  try {
    db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;');
    const { user_version: found } = db.prepare('PRAGMA user_version').get() ?? {};
    if (found !== 0 && found !== FORMAT)
      db.exec('DROP TABLE IF EXISTS state; DROP TABLE IF EXISTS usage; DROP TABLE IF EXISTS request');
    db.exec(`BEGIN IMMEDIATE; ${SCHEMA} COMMIT`);
    const { quick_check: verdict } = db.prepare('PRAGMA quick_check(1)').get() ?? {};
    if (verdict !== 'ok') throw new DamageError(String(verdict));
    return db;
  } catch (error) {
    db.close();
    throw error;
  }
}

class DamageError extends Error {
  override readonly name = 'DamageError';
}

// SQLITE_CORRUPT and SQLITE_NOTADB.
function isDamage(error: unknown): boolean {
  if (error instanceof DamageError) return true;
  return error instanceof Error && 'errcode' in error && (error.errcode === 11 || error.errcode === 26);
}
