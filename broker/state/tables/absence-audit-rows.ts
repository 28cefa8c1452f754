/** Stores which states of each absence this broker's audit log has. The table is local and has no port. */

import type { Absence } from './absence-rows.ts';
import type { Tables } from './tables.ts';

type AbsenceStep = Pick<Absence, 'epoch' | 'origin' | 'state'>;

export class AbsenceAuditRows {
  readonly #store: Tables;

  constructor(store: Tables) {
    this.#store = store;
  }

  has({ epoch, origin, state }: AbsenceStep): boolean {
    const row = this.#store
      .sql('SELECT 1 FROM cluster_absence_audited WHERE epoch = ? AND origin = ? AND state = ?')
      .get(epoch, origin, state);
    return row !== undefined;
  }

  add({ epoch, origin, state }: AbsenceStep): void {
    this.#store.sql('REPLACE INTO cluster_absence_audited VALUES (?, ?, ?)').run(epoch, origin, state);
  }
}
