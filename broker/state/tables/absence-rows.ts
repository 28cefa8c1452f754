/** Stores the members that a majority went on without after a failover. Each may hold records that the database lost. */

import type { StateStore } from '../sqlite/database.ts';

/**
 * - `open`: the member has not returned.
 * - `lost`: it has returned, but without the state that it had at the failover.
 * - `returned`: it had no record that the database lacked.
 * - `resent`: it had such records, and has sent their calls again.
 * - `skipped`: an operator gave its records up.
 */
type AbsenceState = 'open' | 'lost' | 'returned' | 'resent' | 'skipped';

export interface Absence {
  /** The database's epoch after the failover. */
  readonly epoch: string;
  readonly origin: string;
  /** With `root`, the journal position at which the majority went on. */
  readonly version: number;
  readonly root: string;
  /** When the majority went on, in Unix milliseconds. */
  readonly since: number;
  readonly state: AbsenceState;
}

export class AbsenceRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Includes ended absences, so that a replayed snapshot cannot present one as new. */
  all(): readonly Absence[] {
    if (!this.#store.isSwitchedOver) return [];
    return this.#store
      .sql('SELECT * FROM cluster_absence ORDER BY version, origin')
      .all() as unknown as Absence[];
  }

  /** Returns the absences whose member may have spent more than the journal shows. */
  unresolved(): readonly Absence[] {
    return this.all().filter(({ state }) => state === 'open' || state === 'lost');
  }

  /** Several brokers may send it for one failover. The first takes effect. */
  begin(
    origins: readonly string[],
    { epoch, version, root, since }: Omit<Absence, 'origin' | 'state'>,
  ): void {
    for (const origin of origins) {
      this.#store
        .sql(
          `INSERT INTO cluster_absence (epoch, origin, version, root, since, state)
           VALUES (?, ?, ?, ?, ?, 'open') ON CONFLICT DO NOTHING`,
        )
        .run(epoch, origin, version, root, since);
    }
  }

  /** Sent by the member itself, after any calls that it resends. */
  end(origin: string, epochs: readonly string[], state: 'returned' | 'resent'): void {
    for (const epoch of epochs) {
      this.#store
        .sql("UPDATE cluster_absence SET state = ? WHERE origin = ? AND epoch = ? AND state = 'open'")
        .run(state, origin, epoch);
    }
  }

  /**
   * Sent by a member that may have acted on records up to `seenVersion`, and no longer has them.
   * @param _nonce keeps the outbox from taking an earlier run's record for this call
   */
  markLost(origin: string, seenVersion: number, _nonce: string): void {
    this.#store
      .sql("UPDATE cluster_absence SET state = 'lost' WHERE origin = ? AND state = 'open' AND version < ?")
      .run(origin, seenVersion);
  }

  skip(origins: readonly string[]): void {
    for (const origin of origins) {
      this.#store
        .sql("UPDATE cluster_absence SET state = 'skipped' WHERE origin = ? AND state IN ('open', 'lost')")
        .run(origin);
    }
  }
}
