/** Switches a cluster over to the records, tables and snapshots that releases before 0.5.0 cannot read. */

import type { StateStore } from '../sqlite/database.ts';

export class FormatRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Idempotent. The sender must have checked that every member supports it. */
  switchOver(): void {
    this.#store.switchOver();
  }
}
