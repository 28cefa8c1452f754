/**
 * Lists the keys that a restore holds. The holds themselves are records, which the previous release would ignore. This
 * table keeps that release from opening the state, or joining the cluster, for as long as one lasts.
 */

import type { StateStore } from '../sqlite/database.ts';

export class HeldKeyRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Sorted. */
  all(): readonly string[] {
    if (!this.#store.hasTable('key_held')) return [];
    return this.#store
      .sql('SELECT key FROM key_held ORDER BY key')
      .all()
      .map(({ key }) => String(key));
  }

  replace(keys: readonly string[]): void {
    this.#store.changeTable('key_held', () => {
      this.#store.sql('DELETE FROM key_held').run();
      for (const key of keys) this.#store.sql('INSERT INTO key_held VALUES (?)').run(key);
    });
  }
}
