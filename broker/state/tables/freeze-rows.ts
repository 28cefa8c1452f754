/** What operators have frozen. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface FreezeRow {
  readonly kind: string;
  readonly subject: string;
  readonly reason: string;
  readonly by: string;
  readonly since: string;
  /**
   * Of a freeze that a tenant's owners can lift: it takes the place of one by this name alone. Its broker may not have heard
   * of an operator's yet. Not kept.
   */
  readonly replacesOnly?: string;
}

/** The kill switch is everybody's: whoever is frozen at one broker is frozen at all. */
export type FreezeStore = Port<FreezeRows>;

export class FreezeRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): FreezeRow[] {
    return this.#store
      .sql('SELECT * FROM freeze ORDER BY since, kind, subject')
      .all() as unknown as FreezeRow[];
  }

  put(row: FreezeRow): void {
    this.#store
      .sql(
        `INSERT INTO freeze (kind, subject, reason, by, since) VALUES (?, ?, ?, ?, ?)
       ON CONFLICT DO UPDATE SET reason = excluded.reason, by = excluded.by, since = excluded.since
       WHERE by = coalesce(?, by)`,
      )
      .run(row.kind, row.subject, row.reason, row.by, row.since, row.replacesOnly ?? null);
  }

  /**
   * Lifts this very freeze.
   *
   * @returns what holds about its subject all the same: somebody has frozen it again meanwhile
   */
  remove({ kind, subject, reason, by, since }: FreezeRow): FreezeRow | undefined {
    return this.#store.transaction(() => {
      this.#store
        .sql('DELETE FROM freeze WHERE kind = ? AND subject = ? AND reason = ? AND by = ? AND since = ?')
        .run(kind, subject, reason, by, since);
      return this.#store.sql('SELECT * FROM freeze WHERE kind = ? AND subject = ?').get(kind, subject) as
        | FreezeRow
        | undefined;
    });
  }
}
