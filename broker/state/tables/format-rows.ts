/** Applies the switch-over: the journal record that adds the tables of switched-schema.ts to a cluster that lacks them. */

import type { StateStore } from '../sqlite/database.ts';

export class FormatRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Idempotent, because each member that finds the tables missing sends the record. */
  switchOver(): void {
    this.#store.switchOver();
  }
}
