/** Stores the stopped lines of renewals that an operator has dismissed, or has issued a replacement for. */

import type { StateStore } from '../sqlite/database.ts';

export interface RenewalDismissal {
  readonly workload: string;
  readonly firstKey: string;
  /** The line's last renewal, in Unix milliseconds. The row has no effect after a later one. */
  readonly renewedAt: number;
  /** If not empty, the row takes effect only once the line with this first key has renewed. */
  readonly replacedBy: string;
}

export class RenewalDismissalRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): readonly RenewalDismissal[] {
    if (!this.#store.hasTable('renewal_dismissal')) return [];
    return this.#store
      .sql(
        `SELECT workload, first_key AS firstKey, renewed_at AS renewedAt, replaced_by AS replacedBy
         FROM renewal_dismissal ORDER BY workload, first_key`,
      )
      .all()
      .map((row) => ({ ...row }) as unknown as RenewalDismissal);
  }

  put(rows: readonly RenewalDismissal[]): void {
    this.#store.changeTable('renewal_dismissal', () => {
      const insert = this.#store.sql('INSERT OR REPLACE INTO renewal_dismissal VALUES (?, ?, ?, ?)');
      for (const row of rows) insert.run(row.workload, row.firstKey, row.renewedAt, row.replacedBy);
    });
  }

  /** Keeps the dismissal of another stop of the same line. */
  remove(rows: readonly RenewalDismissal[]): void {
    this.#store.changeTable('renewal_dismissal', () => {
      const remove = this.#store.sql(
        'DELETE FROM renewal_dismissal WHERE workload = ? AND first_key = ? AND renewed_at = ?',
      );
      for (const row of rows) remove.run(row.workload, row.firstKey, row.renewedAt);
    });
  }
}
