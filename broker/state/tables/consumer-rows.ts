/** Stores which key versions each workload has used or fetched, to inform key rotation. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface ConsumerRow {
  readonly key: string;
  /** SPIFFE ID. */
  readonly workload: string;
  readonly version: number;
  /** When the workload last used this version, in Unix milliseconds. 0 if never. */
  readonly usedAt: number;
  /** When the workload last fetched the key while this was the newest version that it knew. 0 if never. */
  readonly lookedAt: number;
  /** The workload's declared clients and accepted algorithms at that time, from `Statements.stored`. May be empty. */
  readonly stated: string;
}

/** Each broker sees only its own connections from a workload, so rows are merged and the latest time wins. */
export type ConsumerStore = Port<ConsumerRows>;

export class ConsumerRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns up to `limit` rows, most recently active first. */
  latest(limit: number): readonly ConsumerRow[] {
    return this.#store
      .sql(
        `SELECT key, workload, version, used_at AS usedAt, looked_at AS lookedAt, stated FROM key_consumer
         ORDER BY max(used_at, looked_at) DESC, key, workload, version LIMIT ?`,
      )
      .all(limit) as unknown as readonly ConsumerRow[];
  }

  /** Merges the rows atomically. Timestamps never decrease. */
  put(rows: readonly ConsumerRow[]): void {
    this.#store.transaction(() => {
      for (const { key, workload, version, usedAt, lookedAt, stated } of rows) {
        this.#store
          .sql(
            `INSERT INTO key_consumer (key, workload, version, used_at, looked_at, stated) VALUES (?, ?, ?, ?, ?, ?)
             ON CONFLICT DO UPDATE SET used_at = max(used_at, excluded.used_at), looked_at = max(looked_at, excluded.looked_at),
               stated = iif(max(excluded.used_at, excluded.looked_at) < max(used_at, looked_at), stated, excluded.stated)`,
          )
          .run(key, workload, version, usedAt, lookedAt, stated);
      }
    });
  }

  forget(before: number): void {
    this.#store.sql('DELETE FROM key_consumer WHERE max(used_at, looked_at) < ?').run(before);
  }
}
