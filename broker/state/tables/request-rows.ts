/** Stores the idempotency records that let a retry reuse a durable reservation instead of being charged again. */

import { hash } from 'node:crypto';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** How long a request can be retried after its reservation: one day. */
const RETENTION_MS = 86_400_000;
/** Row limits, in total and per workload. A row takes about 1 kB, and the oldest are pruned first. */
const MAX_ROWS = 100_000;
const MAX_ROWS_PER_SUBJECT = 20_000;

/** The length of a request digest that is keyed with the secret. Unkeyed ones are longer. */
export const KEYED_DIGEST_BYTES = 32;

export interface RequestRow {
  readonly subject: string;
  readonly id: Uint8Array;
  readonly digest: Uint8Array;
  /** Unix milliseconds. */
  readonly at: number;
  /** JSON, in a format that the writer defines. */
  readonly body: string;
  readonly result: Uint8Array | null;
}

/** One attempt of a request at one broker of a cluster, with the row that it observed. */
export interface RequestAttempt {
  /** The attempt's unique id. It is also the `writer` field of each body that the attempt writes. */
  readonly writer: string;
  /** `digestOfBody` of the row that the attempt found, or undefined if it found none. */
  readonly found: string | undefined;
}

export function digestOfBody({ body }: RequestRow): string {
  return hash('sha256', body, 'base64url');
}

/** Rows are written only through `Write`s, atomically with the request's reservations and releases. */
export type RequestStore = Port<Pick<RequestRows, 'find' | 'isOvertaken' | 'hasSurplus' | 'prune'>>;

export class RequestRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** The key of keyed request digests. Undefined once it is erased. */
  secret(): Uint8Array | undefined {
    return this.#store.sql('SELECT secret FROM request_secret').get()?.['secret'] as Uint8Array | undefined;
  }

  /**
   * Erases the secret. The old value stays in the write-ahead log until a checkpoint.
   * @param spare a replacement, which stored journal records may have
   */
  replaceSecret(spare: Uint8Array | null): void {
    this.#store.transaction(() => {
      this.#store.sql('DELETE FROM request_secret').run();
      if (spare !== null) this.#store.sql('INSERT INTO request_secret VALUES (1, ?)').run(spare);
    });
  }

  hasKeyedDigests(): boolean {
    // Such rows are the oldest, so the search ends early if there is one.
    const search = this.#store.sql('SELECT 1 FROM request WHERE length(digest) = ? ORDER BY at LIMIT 1');
    return search.get(KEYED_DIGEST_BYTES) !== undefined;
  }

  find(subject: string, id: Uint8Array): RequestRow | undefined {
    return this.#store
      .sql('SELECT subject, id, digest, at, body, result FROM request WHERE subject = ? AND id = ?')
      .get(subject, id) as unknown as RequestRow | undefined;
  }

  /** True if the row is neither the one that this attempt found nor one that it wrote. */
  isOvertaken(subject: string, id: Uint8Array, { writer, found }: RequestAttempt): boolean {
    const row = this.find(subject, id);
    if (row === undefined) return found !== undefined;
    return (JSON.parse(row.body) as Partial<RequestAttempt>).writer !== writer && digestOfBody(row) !== found;
  }

  put({ subject, id, digest, at, body, result }: RequestRow): void {
    this.#store
      .sql('INSERT OR REPLACE INTO request (subject, id, digest, at, body, result) VALUES (?, ?, ?, ?, ?, ?)')
      .run(subject, id, digest, at, body, result);
  }

  remove(subject: string, id: Uint8Array): void {
    this.#store.sql('DELETE FROM request WHERE subject = ? AND id = ?').run(subject, id);
  }

  hasSurplus(nowMs: number): boolean {
    const { has } = this.#store
      .sql(
        `SELECT EXISTS (SELECT 1 FROM request WHERE at < ?) OR (SELECT count(*) FROM request) > ?
         OR EXISTS (SELECT 1 FROM request GROUP BY subject HAVING count(*) > ?) AS has`,
      )
      .get(nowMs - RETENTION_MS, MAX_ROWS, MAX_ROWS_PER_SUBJECT) as { has: number };
    return has === 1;
  }

  /** Deletes expired and excess rows, and returns how many. Call it periodically. */
  prune(nowMs: number): number {
    return this.#store.transaction(() => {
      let deleted = Number(
        this.#store.sql('DELETE FROM request WHERE at < ?').run(nowMs - RETENTION_MS).changes,
      );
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
        deleted += Number(changes);
      }
      const { rows } = this.#store.sql('SELECT count(*) AS rows FROM request').get() as { rows: number };
      if (rows <= MAX_ROWS) return deleted;
      const { changes } = this.#store
        .sql(
          'DELETE FROM request WHERE (subject, id) IN (SELECT subject, id FROM request ORDER BY at, subject, id LIMIT ?)',
        )
        .run(rows - MAX_ROWS);
      return deleted + Number(changes);
    });
  }
}
