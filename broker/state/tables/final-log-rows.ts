/** Stores the final audit log of each former cluster member: its size, its root, and its totals by key version. */

import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';

export interface FinalLog {
  readonly origin: string;
  /** 0 if the log is lost. */
  readonly size: number;
  /** Base64. Empty if the log is lost. */
  readonly root: string;
  /** RFC 3339. A restore or a loss left the totals incomplete before this time. Empty if they are complete. */
  readonly completeSince: string;
}

export interface VersionTotals {
  readonly key: string;
  readonly version: number;
  /** JSON, for `parseFinalTotals`. */
  readonly totals: string;
}

/** A member that was only dropped from the files may return. Its next journal record then voids its final log. */
const IS_CURRENT = 'last_record = coalesce((SELECT number FROM cluster_origin WHERE origin = log.origin), 0)';

export class FinalLogRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  find(origin: string): FinalLog | undefined {
    if (!this.#store.isSwitchedOver) return undefined;
    return this.#store
      .sql(
        `SELECT origin, size, root, complete_since AS completeSince FROM cluster_final_log AS log
         WHERE origin = ? AND ${IS_CURRENT}`,
      )
      .get(origin) as FinalLog | undefined;
  }

  /** Returns undefined if that log has no use of the version. */
  totals({ origin, root }: FinalLog, key: string, version: number): string | undefined {
    const row = this.#store
      .sql(
        'SELECT totals FROM cluster_final_totals WHERE origin = ? AND root = ? AND key = ? AND version = ?',
      )
      .get(origin, root, key, version);
    return row && String(row['totals']);
  }

  /** Adds a page of totals, which count only after `finish`. Never changes existing ones. */
  addTotals(origin: string, root: string, page: readonly VersionTotals[]): void {
    const insert = this.#store.sql('INSERT OR IGNORE INTO cluster_final_totals VALUES (?, ?, ?, ?, ?)');
    for (const { key, version, totals } of page) insert.run(origin, root, key, version, totals);
  }

  /** Only a longer log replaces a recorded one. @param versions the number of totals @throws Failure CONFLICT */
  finish({ origin, size, root, completeSince }: FinalLog, versions: number): void {
    const earlier = this.find(origin);
    if (earlier !== undefined && earlier.root !== root && earlier.size >= size) {
      throw new Failure(
        'CONFLICT',
        `the final log of ${origin} is already recorded with ${earlier.size} entries, and only a longer one replaces it`,
        { because: 'membership-mismatch' },
      );
    }
    const stored = this.#store
      .sql('SELECT count(*) AS count FROM cluster_final_totals WHERE origin = ? AND root = ?')
      .get(origin, root);
    if (stored?.['count'] !== versions) {
      throw new Failure('CONFLICT', 'some totals of the log have not arrived: repeat the command', {
        because: 'state-syncing',
      });
    }
    this.#store.sql('DELETE FROM cluster_final_totals WHERE origin = ? AND root <> ?').run(origin, root);
    this.#store
      .sql(
        `REPLACE INTO cluster_final_log
         VALUES (?1, coalesce((SELECT number FROM cluster_origin WHERE origin = ?1), 0), ?2, ?3, ?4)`,
      )
      .run(origin, size, root, completeSince);
  }
}

/** Returns the keys that a former member used for one of the operations. */
export function keysInFinalLogs(store: StateStore, operations: readonly string[]): string[] {
  if (!store.isSwitchedOver) return [];
  const rows = store
    .sql(
      `SELECT DISTINCT log.key FROM cluster_final_totals AS log, json_each(log.totals, '$.uses') AS use
       WHERE use.value ->> 'operation' IN (SELECT value FROM json_each(?))`,
    )
    .all(JSON.stringify(operations));
  return rows.map(({ key }) => String(key));
}
