/** How often each AES-GCM key version may have encrypted, and has. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

interface EncryptionCountRow {
  readonly name: string;
  readonly version: number;
  /** That may have been made. */
  readonly reserved: number;
  /** That were made. */
  readonly used: number;
}

/** Random IVs run out for a key, not for a broker: whoever encrypts with it counts here. */
export type EncryptionStore = Port<Pick<EncryptionRows, 'reserve' | 'reserved'>>;

export class EncryptionRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * Adds `count` to what this key version may have encrypted, unless that would be more than `limit`: one statement, so that
   * two blocks never overlap and the last one is given once. A crash loses the unused rest of a block, never a used count;
   * so does an answer that gets lost.
   *
   * @returns the new total; undefined when there is no room for so many
   */
  reserve(name: string, version: number, count: number, limit: number): number | undefined {
    const row = this.#store
      .sql(
        `INSERT INTO encryption_count (name, version, reserved) SELECT ?1, ?2, ?3 WHERE ?3 <= ?4
         ON CONFLICT DO UPDATE SET reserved = reserved + excluded.reserved
         WHERE reserved + excluded.reserved <= ?4 RETURNING reserved`,
      )
      .get(name, version, count, limit) as { reserved: number } | undefined;
    return row?.reserved;
  }

  reserved(name: string, version: number): number {
    const row = this.#store
      .sql('SELECT reserved FROM encryption_count WHERE name = ? AND version = ?')
      .get(name, version);
    return row === undefined ? 0 : (row as { reserved: number }).reserved;
  }

  /** So many more were made since they were counted last, as this broker's own log shows them. */
  addUsed(name: string, version: number, count: number): void {
    this.#store
      .sql(
        `INSERT INTO encryption_count (name, version, reserved, used) VALUES (?, ?, 0, ?)
       ON CONFLICT DO UPDATE SET used = used + excluded.used`,
      )
      .run(name, version, count);
  }

  count(name: string, version: number): EncryptionCountRow {
    const row = this.#store
      .sql('SELECT reserved, used FROM encryption_count WHERE name = ? AND version = ?')
      .get(name, version) as { reserved: number; used: number } | undefined;
    return { name, version, reserved: row?.reserved ?? 0, used: row?.used ?? 0 };
  }

  putCount({ name, version, reserved, used }: EncryptionCountRow): void {
    this.#store
      .sql(
        `INSERT INTO encryption_count (name, version, reserved, used) VALUES (?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET reserved = excluded.reserved, used = excluded.used`,
      )
      .run(name, version, reserved, used);
  }
}
