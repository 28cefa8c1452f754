/** Counts the reserved and performed encryptions of each AES-GCM key version. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { AbsenceRows } from './absence-rows.ts';

/** What an absent member may have reserved in lost records: almost half an hour at 10,000 encryptions a second. */
export const ABSENCE_MARGIN: number = 2 ** 24;

interface EncryptionCountRow {
  readonly name: string;
  readonly version: number;
  /** An upper bound on the encryptions performed. */
  readonly reserved: number;
  /** The encryptions known to have been performed. */
  readonly used: number;
}

/** The limit on random IVs applies per key, so all brokers share these counts. */
export type EncryptionStore = Port<Pick<EncryptionRows, 'reserve' | 'reserved'>>;

export class EncryptionRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the new total, or undefined above `limit`. Blocks never overlap; a crash only wastes the rest of one. */
  reserve(name: string, version: number, count: number, limit: number): number | undefined {
    const row = this.#store
      .sql(
        `INSERT INTO encryption_count (name, version, reserved) SELECT ?1, ?2, ?3 WHERE ?3 <= ?4
         ON CONFLICT DO UPDATE SET reserved = reserved + excluded.reserved
         WHERE reserved + excluded.reserved <= ?4 RETURNING reserved`,
      )
      .get(name, version, count, limit - this.#margin(name, version)) as { reserved: number } | undefined;
    return row?.reserved;
  }

  /** The margin lowers the limit instead of raising the count, which would trigger `rotation.afterUses`. */
  #margin(name: string, version: number): number {
    const row = this.#store
      .sql('SELECT created_at FROM key_version WHERE name = ? AND version = ?')
      .get(name, version);
    if (row === undefined) return 0;
    return ABSENCE_MARGIN * new AbsenceRows(this.#store).countAfter(Date.parse(String(row['created_at'])));
  }

  reserved(name: string, version: number): number {
    const row = this.#store
      .sql('SELECT reserved FROM encryption_count WHERE name = ? AND version = ?')
      .get(name, version);
    return row === undefined ? 0 : (row as { reserved: number }).reserved;
  }

  /** Adds the encryptions that this broker's audit log shows since they were last counted. */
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
