/** The newest CRL of each issuer's key: it is served on after a restart, also where that key cannot sign now. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export type CrlRow = {
  /** Where it is served: `/crl/….crl`. */
  readonly path: string;
  readonly key: string;
  readonly version: number;
  /** Lower-case hex. */
  readonly authorityKeyId: string;
  /** cRLNumber. */
  readonly number: number;
  /** Milliseconds of the Unix epoch. */
  readonly signedAt: number;
  readonly nextUpdate: number;
  /** It has every revocation up to this `change` of the certificates. */
  readonly covers: number;
  /** How many certificates it lists. */
  readonly revoked: number;
  readonly der: Uint8Array;
};

export type CrlStore = Port<CrlRows>;

export class CrlRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): readonly CrlRow[] {
    return this.#store
      .sql(
        `SELECT path, key, version, authority_key_id AS authorityKeyId, number, signed_at AS signedAt,
         next_update AS nextUpdate, covers, revoked, der FROM crl ORDER BY path`,
      )
      .all() as unknown as readonly CrlRow[];
  }

  /**
   * False: one with the same or a higher number is there, and stays.
   *
   * @param after the same for one with a number above this: it may have revocations that were not known when `row` was made
   */
  put(row: CrlRow, after: number = row.number - 1): boolean {
    const replace = this.#store.sql(
      `REPLACE INTO crl (path, key, version, authority_key_id, number, signed_at, next_update, covers, revoked, der)
       SELECT :path, :key, :version, :authorityKeyId, :number, :signedAt, :nextUpdate, :covers, :revoked, :der
       WHERE NOT EXISTS (SELECT 1 FROM crl WHERE path = :path AND (number >= :number OR number > :after))`,
    );
    return replace.run({ ...row, after }).changes > 0;
  }

  /** Removes the one at `path`, where its number is below this. */
  removeBelow(path: string, number: number): void {
    this.#store.sql('DELETE FROM crl WHERE path = ? AND number < ?').run(path, number);
  }
}
