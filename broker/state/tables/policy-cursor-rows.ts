/** How far one broker has checked the activations of its cluster. */

import type { StateStore } from '../sqlite/database.ts';

export class FollowedRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Of the last change that it went by; undefined: it is new in its cluster. */
  number(): number | undefined {
    const row = this.#store.sql('SELECT number FROM policy_followed').get();
    return row && Number(row['number']);
  }

  put(number: number): void {
    this.#store.sql('REPLACE INTO policy_followed VALUES (1, ?)').run(number);
  }

  /** For a broker that goes on alone: a cluster that it founds later must not begin with the policy of the one that it has left. */
  forgetCluster(): void {
    if (this.#store.sql('SELECT 1 FROM policy_activated').get() === undefined) return;
    this.#store.transaction(() => {
      for (const table of ['policy_activated', 'policy_text', 'policy_followed'])
        this.#store.sql(`DELETE FROM ${table}`).run();
    });
  }
}
