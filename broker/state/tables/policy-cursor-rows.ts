/** Stores how far this broker has verified the cluster's policy activations. */

import type { StateStore } from '../sqlite/database.ts';

export class PolicyCursorRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the number of the last change that this broker applied, or undefined if it has just joined. */
  number(): number | undefined {
    const row = this.#store.sql('SELECT number FROM policy_followed').get();
    return row && Number(row['number']);
  }

  put(number: number): void {
    this.#store.sql('REPLACE INTO policy_followed VALUES (1, ?)').run(number);
  }

  /** Deletes the policy history on leaving a cluster, so that a cluster founded later does not inherit it. */
  forgetCluster(): void {
    if (this.#store.sql('SELECT 1 FROM policy_activated').get() === undefined) return;
    this.#store.transaction(() => {
      for (const table of ['policy_activated', 'policy_text', 'policy_followed'])
        this.#store.sql(`DELETE FROM ${table}`).run();
      if (this.#store.isSwitchedOver) this.#store.sql('DELETE FROM policy_text_held').run();
    });
  }
}
