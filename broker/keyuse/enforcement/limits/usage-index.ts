/** `limits.db`: what entries of the log consumed and which requests they tell of, so that a start need not read them all. */

import type { DatabaseSync, StatementSync } from 'node:sqlite';
import type { UsageSpan } from '../../../../policy/counting/smooth-window.ts';
import { clearDamaged, type OwnDatabase } from '../../../common/fs/own-database.ts';
import { openPrivateDatabase } from '../../../common/fs/private-database.ts';
import type { LoggedCharge } from './charges.ts';
import type { UsageHistory } from './memory-limits.ts';
import { sliced } from './usage-slices.ts';

/** An entry of the log, as far as limits are concerned. */
export interface LoggedUsage {
  readonly leafIndex: number;
  /** Milliseconds of the Unix epoch. */
  readonly timeMs: number;
  /** Nothing where the operation did not run (`performed: no`): it gave back what it took. */
  readonly charges: readonly LoggedCharge[];
  /** Where its caller named it: made again, it is not counted again. */
  readonly request?: LoggedRequest | undefined;
}

interface LoggedRequest {
  /** SPIFFE ID. */
  readonly subject: string;
  /** The caller's own, base64url. */
  readonly id: string;
  /** Tells it from another one under the same id. */
  readonly digest: string;
  /** The rule that it was counted under. */
  readonly rule: string;
  /** It took something that outlives the broker: that its entry is there has to be known for as long as that can be. */
  readonly isLasting: boolean;
}

/** The log, as far as the index is concerned. */
export interface UsageLog {
  /** First line of its checkpoints: another log is another history. */
  readonly origin: string;
  /** Durable entries. */
  readonly size: number;
  /** Entries in their order; those without charges may be left out. */
  read(fromLeaf: number): AsyncIterable<LoggedUsage>;
  /** A leaf index before which all entries are older than this; 0 will do. */
  firstLeafSince(timeMs: number): number;
}

interface CatchUpOptions {
  /**
   * How far back to read when it has to be built again: the longest `per` of the policy. Left out: the whole log,
   * which budgets for life need when their own state is lost too.
   */
  readonly reachBackMs?: number | undefined;
}

interface CaughtUp {
  /** Why it was built again, or undefined. */
  readonly rebuilt: string | undefined;
  readonly fromLeaf: number;
  /** Entries that had charges. */
  readonly counted: number;
}

interface BudgetTotal {
  readonly counter: string;
  readonly subject: string;
  readonly amount: number;
}

const FORMAT = 1;
/** `LMus`. */
const OWN: OwnDatabase = { applicationId: 0x4c4d7573, tables: ['state', 'usage'] };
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
const LONGEST_BATCH = 5000;
const MOST_PENDING = 200_000;
/** How long a request is known after its entry, milliseconds; those that last an hour longer than their rows in the state. */
const REQUEST_MS = 15 * 60_000;
const LASTING_REQUEST_MS = 25 * 3_600_000;
/** Of either kind; more of those that last than the state keeps rows of. */
const MOST_REQUESTS = 120_000;

/**
 * What was consumed, so that quotas survive a restart without reading the whole log.
 *
 * Not a record: the log is, and this file may be deleted at any time. It is complete up to `size` and never ahead of
 * the log. While the broker runs, `record` takes what entries consumed and `flush` writes it; what a crash keeps from
 * being written is read from the log at the next start. WAL without a sync at each commit: after a loss of power it
 * may be older, never torn, and older is read from the log as well.
 */
export class UsageIndex implements UsageHistory {
  readonly #db: DatabaseSync;
  #finding: StatementSync | undefined;
  #size = 0;
  #damage: string | undefined;
  /** Recorded and not written; in the order of `record`, which is not that of the log. */
  #pending: LoggedUsage[] = [];
  #unlogged: LoggedUsage[] = [];
  readonly #pendingRequests = new Map<string, LoggedUsage>();
  #isBehind = false;
  /** Size of the log when `flush` was called last. */
  #settled = 0;

  /** @param path `:memory:` for one that is built at each start */
  constructor(path: string) {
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

  /** Entries that it covers: those before this leaf index. */
  get size(): number {
    return this.#size;
  }

  /**
   * Reads what it does not cover from the log. To be called once, before anything else. `nowMs` is the time limits
   * will count from: what the log puts after it counts as of then.
   *
   * @throws what reading the log throws; the index is then behind, and the broker must not serve limits from it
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
      if (usage.leafIndex < this.#size || usage.leafIndex >= target || tellsNothing(usage)) continue;
      counted++;
      batch.push(usage);
      if (batch.length >= LONGEST_BATCH) {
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

  /** What an entry consumed, once it is durable. */
  record(usage: LoggedUsage): void {
    if (tellsNothing(usage) || usage.leafIndex < this.#size) return;
    if (this.#pending.length >= MOST_PENDING) this.#isBehind = true;
    if (!this.#isBehind) {
      this.#pending.push(usage);
      if (usage.request !== undefined) this.#pendingRequests.set(nameOf(usage.request), usage);
    } else if (this.#pending.length > 0) {
      this.#pending = [];
      this.#pendingRequests.clear();
    }
  }

  /**
   * What was consumed without an entry, as by verifying with a public key. It is written with the next `flush`, and known
   * from here alone: an index that is built again does not have it.
   */
  recordUnlogged(timeMs: number, charges: readonly LoggedCharge[]): void {
    if (this.#unlogged.length < MOST_PENDING) this.#unlogged.push({ leafIndex: this.#size, timeMs, charges });
  }

  /** The entry that told of this request first. @throws when it cannot be read */
  find(subject: string, id: string): (LoggedRequest & { readonly leafIndex: number }) | undefined {
    const pending = this.#pendingRequests.get(nameOf({ subject, id }));
    if (pending?.request !== undefined) return { ...pending.request, leafIndex: pending.leafIndex };
    this.#finding ??= this.#db.prepare(
      'SELECT leaf, digest, rule, lasting FROM request WHERE subject = ? AND id = ?',
    );
    const row = this.#finding.get(subject, id);
    return row === undefined
      ? undefined
      : {
          subject,
          id,
          leafIndex: Number(row.leaf),
          digest: String(row.digest),
          rule: String(row.rule),
          isLasting: row.lasting === 1,
        };
  }

  /** It could not be written for so long that it waits for the next start, which reads what is missing from the log. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /**
   * Writes what entries consumed that were durable when it was called the last time: those that became durable since
   * may still be on their way to `record`. To be called every second or so, from a timer.
   *
   * @throws when it cannot be written; nothing is lost, the next call tries again
   */
  flush(logSize: number, nowMs: number): void {
    const upTo = this.#settled;
    if (upTo > this.#size && !this.#isBehind) {
      const due = this.#pending.filter(({ leafIndex }) => leafIndex < upTo);
      this.#write(due, upTo, nowMs);
      for (const { request } of due) if (request !== undefined) this.#pendingRequests.delete(nameOf(request));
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

  /** What the log says that was used of budgets for life. */
  *budgetTotals(): Generator<BudgetTotal> {
    for (const row of this.#db
      .prepare('SELECT counter, subject, amount FROM usage WHERE per_ms = 0')
      .iterate())
      yield { counter: String(row.counter), subject: String(row.subject), amount: Number(row.amount) };
  }

  /** `catchUp` is passing over pruned entries. That is known, also after a crash, until `closeGap`. */
  noteGap(): void {
    this.#db.exec('INSERT OR IGNORE INTO gap VALUES (1)');
  }

  get hasGap(): boolean {
    return this.#db.prepare('SELECT id FROM gap').get() !== undefined;
  }

  /** Raises the totals of budgets for life to these, which include the entries that were passed over. */
  closeGap(totals: Iterable<BudgetTotal>): void {
    const put = this.#db.prepare(
      'INSERT INTO usage VALUES (?, ?, 0, 0, 0, 0, ?) ON CONFLICT DO UPDATE SET amount = max(amount, excluded.amount)',
    );
    for (const { counter, subject, amount } of totals) put.run(counter, subject, amount);
    this.#db.exec('DELETE FROM gap');
  }

  /** Removes what no window reaches back to. */
  prune(nowMs: number): void {
    this.#db.prepare('DELETE FROM usage WHERE per_ms > 0 AND last_ms + per_ms <= ?').run(Math.floor(nowMs));
    for (const lasting of [0, 1]) {
      this.#db
        .prepare('DELETE FROM request WHERE lasting = ? AND until <= ?')
        .run(lasting, Math.floor(nowMs));
      // Found by the index: what stands before the newest that are kept.
      this.#db
        .prepare(
          `DELETE FROM request WHERE lasting = ?1 AND until <
           (SELECT until FROM request WHERE lasting = ?1 ORDER BY until DESC LIMIT 1 OFFSET ?2)`,
        )
        .run(lasting, MOST_REQUESTS);
    }
  }

  /** After the last entry: writes everything. */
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
    const rows = sliced(usages, nowMs);
    this.#db.exec('BEGIN IMMEDIATE');
    try {
      const put = this.#db.prepare(
        `INSERT INTO usage VALUES (?, ?, ?, ?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET start_ms = min(start_ms, excluded.start_ms),
           last_ms = max(last_ms, excluded.last_ms), amount = amount + excluded.amount`,
      );
      for (const { counter, subject, perMs, slice, startMs, lastMs, amount } of rows)
        put.run(counter, subject, perMs, slice, startMs, lastMs, amount);
      const know = this.#db.prepare('INSERT OR IGNORE INTO request VALUES (?, ?, ?, ?, ?, ?, ?)');
      for (const { leafIndex, timeMs, request } of usages) {
        if (request === undefined) continue;
        const { subject, id, digest, rule, isLasting } = request;
        const until = Math.ceil(timeMs) + (isLasting ? LASTING_REQUEST_MS : REQUEST_MS);
        if (until > nowMs) know.run(subject, id, leafIndex, digest, rule, isLasting ? 1 : 0, until);
      }
      this.#db.prepare('UPDATE state SET size = ?').run(size);
      this.#db.exec('COMMIT');
    } catch (error) {
      if (this.#db.isTransaction) this.#db.exec('ROLLBACK');
      throw error;
    }
    this.#size = size;
  }
}

function tellsNothing({ charges, request }: LoggedUsage): boolean {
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
