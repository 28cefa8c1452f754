/** Which workloads use which versions of keys, and which versions they know: for whoever replaces a key. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface ConsumerRow {
  readonly key: string;
  /** SPIFFE ID. */
  readonly workload: string;
  readonly version: number;
  /** Milliseconds of the Unix epoch: when it used this version last. 0: never. */
  readonly usedAt: number;
  /** When it looked last and this was the newest version that it knew then. 0: never. */
  readonly lookedAt: number;
  /** Its clients and the algorithms that it accepts, as `Statements.stored` had them then; empty: nothing. */
  readonly stated: string;
}

/** A workload is served by several brokers, and each knows of its own connections alone: what is later holds. */
export type ConsumerStore = Port<ConsumerRows>;

export class ConsumerRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** The latest first; as many as are wanted at most. */
  latest(limit: number): readonly ConsumerRow[] {
    return this.#store
      .sql(
        `SELECT key, workload, version, used_at AS usedAt, looked_at AS lookedAt, stated FROM key_consumer
         ORDER BY max(used_at, looked_at) DESC, key, workload, version LIMIT ?`,
      )
      .all(limit) as unknown as readonly ConsumerRow[];
  }

  /** Nothing is ever set back to an earlier time. All of it, or nothing. */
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

  /** Those of whom nothing was heard since. */
  forget(before: number): void {
    this.#store.sql('DELETE FROM key_consumer WHERE max(used_at, looked_at) < ?').run(before);
  }
}
