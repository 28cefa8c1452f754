/** Stores freezes. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface FreezeRow {
  readonly kind: string;
  readonly subject: string;
  readonly reason: string;
  readonly by: string;
  readonly since: string;
  /**
   * If set, the freeze replaces an existing one only if that has this `by`. Used for freezes that a tenant's owners can
   * lift, so that they cannot overwrite an operator's freeze that this broker has not seen yet. Not stored.
   */
  readonly replacesOnly?: string;
}

/** Freezes are replicated, so a freeze on one broker applies on all. */
export type FreezeStore = Port<FreezeRows>;

/** Returns the method that replicates the row. */
export function putMethod({ kind }: FreezeRow): 'put' | 'putClaim' {
  return kind === 'claim' ? 'putClaim' : 'put';
}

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

  /** A broker that cannot enforce a freeze of a claim stops at this unknown method. It would accept `put`. */
  putClaim(row: FreezeRow): void {
    this.put(row);
  }

  /** Removes the freeze only if all its fields match. Returns the newer one if the subject was frozen again. */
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
