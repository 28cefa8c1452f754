/** Tracks how long verifiers may cache each key set: a shorter `maxAge` does not affect copies already served. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export type KeySetAgeStore = Port<KeySetAgeRows>;

export class KeySetAgeRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Records the max-age served from `now` on. Returns when the last copy served so far expires, in Unix ms. */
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
