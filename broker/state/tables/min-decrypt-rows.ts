/** Stores each key's `min_decrypt_version`, the oldest version that may still decrypt. It defaults to 1. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface MinDecryptRow {
  readonly key: string;
  readonly version: number;
}

export type MinDecryptStore = Port<MinDecryptRows>;

export class MinDecryptRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): readonly MinDecryptRow[] {
    return this.#store
      .sql('SELECT key, version FROM key_min_decrypt ORDER BY key')
      .all() as unknown as MinDecryptRow[];
  }

  of(key: string): number {
    return Number(
      this.#store.sql('SELECT version FROM key_min_decrypt WHERE key = ?').get(key)?.['version'] ?? 1,
    );
  }

  /** Compare-and-set. @returns false if the current value is not `from` */
  change(key: string, from: number, to: number): boolean {
    if (this.of(key) !== from) return false;
    this.#store.sql('INSERT OR REPLACE INTO key_min_decrypt (key, version) VALUES (?, ?)').run(key, to);
    return true;
  }
}
