/** Stores the gaps in audit logs that a cluster's administrators have accepted. */

import type { StateStore } from '../sqlite/database.ts';
import type { ActivationApproval } from './activation-rows.ts';

/** `AcceptedGap` in audit.proto describes the members. */
interface GapRow {
  readonly origin: string;
  readonly since: string;
  readonly until: string;
  readonly by: string;
  readonly at: string;
  readonly leaf: number;
  readonly reason: string;
}

export interface GapAcceptance {
  readonly gap: GapRow;
  /** Every broker verifies it before it applies the change. */
  readonly approval?: ActivationApproval | undefined;
}

export class GapRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): GapRow[] {
    if (!this.#store.isSwitchedOver) return [];
    return this.#store
      .sql(
        `SELECT origin, since, until, accepted_by AS "by", at, leaf, reason FROM cluster_accepted_gap
         ORDER BY at, origin, since, until`,
      )
      .all() as unknown as GapRow[];
  }

  /** The first acceptance of an interval stays. */
  accept({ gap: { origin, since, until, by, at, leaf, reason } }: GapAcceptance): void {
    this.#store
      .sql('INSERT OR IGNORE INTO cluster_accepted_gap VALUES (?, ?, ?, ?, ?, ?, ?)')
      .run(origin, since, until, by, at, leaf, reason);
  }
}
