/** How long verifiers were told that they may keep each key set: a shorter `maxAge` does not reach those who have it already. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export type KeySetAgeStore = Port<KeySetAgeRows>;

export class KeySetAgeRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * The key set under `path` is handed out with this max-age from `now` on.
   *
   * @returns until when a copy that was handed out so far may be kept, milliseconds of the Unix epoch
   */
  handOut(path: string, maxAgeMs: number, now: number): number {
    const row = this.#store
      .sql(
        `INSERT INTO key_set_age VALUES (?1, ?2, ?3 + ?2)
         ON CONFLICT DO UPDATE SET cached_until = max(cached_until, ?3 + max(max_age_ms, ?2)), max_age_ms = ?2
         RETURNING cached_until`,
      )
      .get(path, maxAgeMs, Math.ceil(now));
    return Number(row?.['cached_until']);
  }
}
