/**
 * Requests that took something which outlives the broker, in its own SQLite file. A row lets the request that it names use
 * what was taken for it; its absence makes a request that is made again a new one, which takes its own.
 */

import { hash, randomBytes } from 'node:crypto';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** How long a request can be made again after something was taken for it, milliseconds: a day. */
const KEPT_MS = 86_400_000;
/** All of them, and of one workload: about 1 kB each. The oldest go first. */
const MAX_ROWS = 100_000;
const MAX_ROWS_PER_SUBJECT = 20_000;

export interface RequestRow {
  readonly subject: string;
  readonly id: Uint8Array;
  /** Of the request's fields. */
  readonly digest: Uint8Array;
  /** Milliseconds of the Unix epoch. */
  readonly at: number;
  /** JSON of whoever wrote it. */
  readonly body: string;
  readonly result: Uint8Array | null;
}

/** One try of a request at one of several brokers, and what it goes by. */
export interface RequestTry {
  /** Its own, and `writer` in each body that it writes. */
  readonly writer: string;
  /** `digestOfBody` of the row that it has found; undefined: it has found none. */
  readonly found: string | undefined;
}

export function digestOfBody({ body }: RequestRow): string {
  return hash('sha256', body, 'base64url');
}

/** What it reads is changed by `Write`s alone, together with what the request takes or gives back. */
export type RequestStore = Port<
  Pick<RequestRows, 'secret' | 'find' | 'isOvertaken' | 'hasSurplus' | 'prune'>
>;

export class RequestRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * 32 random bytes, made once: what a digest of a request is made with, so that nobody who reads the log can try what was
   * encrypted.
   */
  secret(): Uint8Array {
    this.#store.sql('INSERT OR IGNORE INTO request_secret VALUES (1, ?)').run(randomBytes(32));
    const { secret } = this.#store.sql('SELECT secret FROM request_secret').get() as { secret: Uint8Array };
    return secret;
  }

  find(subject: string, id: Uint8Array): RequestRow | undefined {
    return this.#store
      .sql('SELECT subject, id, digest, at, body, result FROM request WHERE subject = ? AND id = ?')
      .get(subject, id) as unknown as RequestRow | undefined;
  }

  /** Whether the row is neither what this try has found nor what it has written. */
  isOvertaken(subject: string, id: Uint8Array, { writer, found }: RequestTry): boolean {
    const row = this.find(subject, id);
    if (row === undefined) return found !== undefined;
    return (JSON.parse(row.body) as Partial<RequestTry>).writer !== writer && digestOfBody(row) !== found;
  }

  put({ subject, id, digest, at, body, result }: RequestRow): void {
    this.#store
      .sql('INSERT OR REPLACE INTO request (subject, id, digest, at, body, result) VALUES (?, ?, ?, ?, ?, ?)')
      .run(subject, id, digest, at, body, result);
  }

  remove(subject: string, id: Uint8Array): void {
    this.#store.sql('DELETE FROM request WHERE subject = ? AND id = ?').run(subject, id);
  }

  /** Whether `prune` would forget any. */
  hasSurplus(nowMs: number): boolean {
    const { has } = this.#store
      .sql(
        `SELECT EXISTS (SELECT 1 FROM request WHERE at < ?) OR (SELECT count(*) FROM request) > ?
         OR EXISTS (SELECT 1 FROM request GROUP BY subject HAVING count(*) > ?) AS has`,
      )
      .get(nowMs - KEPT_MS, MAX_ROWS, MAX_ROWS_PER_SUBJECT) as { has: number };
    return has === 1;
  }

  /** Forgets what is too old or too much, to be called now and then. How many. */
  prune(nowMs: number): number {
    return this.#store.transaction(() => {
      let gone = Number(this.#store.sql('DELETE FROM request WHERE at < ?').run(nowMs - KEPT_MS).changes);
      const crowded = this.#store
        .sql('SELECT subject, count(*) AS rows FROM request GROUP BY subject HAVING rows > ?')
        .all(MAX_ROWS_PER_SUBJECT) as unknown as readonly { subject: string; rows: number }[];
      for (const { subject, rows } of crowded) {
        const { changes } = this.#store
          .sql(
            `DELETE FROM request WHERE subject = ?1 AND id IN
             (SELECT id FROM request WHERE subject = ?1 ORDER BY at, id LIMIT ?2)`,
          )
          .run(subject, rows - MAX_ROWS_PER_SUBJECT);
        gone += Number(changes);
      }
      const { rows } = this.#store.sql('SELECT count(*) AS rows FROM request').get() as { rows: number };
      if (rows <= MAX_ROWS) return gone;
      const { changes } = this.#store
        .sql(
          'DELETE FROM request WHERE (subject, id) IN (SELECT subject, id FROM request ORDER BY at, subject, id LIMIT ?)',
        )
        .run(rows - MAX_ROWS);
      return gone + Number(changes);
    });
  }
}
