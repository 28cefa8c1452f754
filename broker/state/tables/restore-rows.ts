/** The restores that this state has been through, and what each takes away from it. */

import type { StateStore } from '../sqlite/database.ts';

interface RestoreRow {
  /** Of the log that it began. */
  readonly origin: string;
  /** Origin of the log that the backup was of. Empty: the log goes on, and its broker has left a cluster. */
  readonly predecessor: string;
  /** RFC 3339. */
  readonly at: string;
  /** Above every number that an earlier log gave to a CRL or a list of key states: this log's count on from it. */
  readonly numberFloor: number;
  /** Totals of the uses in all earlier logs, as JSON. */
  readonly sums: string;
}

/** Microseconds since 1970: no log has grown by an entry in each. The other term is for a clock that is behind. */
export function numberFloorAt(at: string, before: RestoreRow | undefined): number {
  return Math.max(Date.parse(at) * 1000, (before?.numberFloor ?? 0) + 2 ** 40);
}

export class RestoreRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  last(): RestoreRow | undefined {
    return this.#store
      .sql(
        'SELECT origin, predecessor, at, number_floor AS numberFloor, sums FROM restore ORDER BY rowid DESC LIMIT 1',
      )
      .get() as RestoreRow | undefined;
  }

  put(row: RestoreRow): void {
    this.#store
      .sql('INSERT INTO restore VALUES (:origin, :predecessor, :at, :numberFloor, :sums)')
      .run({ ...row });
  }

  /** Whether a restore has put another log in the place of this one. */
  hasEnded(origin: string): boolean {
    return this.#store.sql('SELECT 1 FROM restore WHERE predecessor = ?').get(origin) !== undefined;
  }

  /** Makes every version of an AES key one that only decrypts. */
  stopEncrypting(): void {
    this.#store.sql("UPDATE key_version SET decrypt_only = 1 WHERE spec ->> '$.type' = 'aes'").run();
  }

  /** Names of the keys that have encrypted here, and whose version in use only decrypts. */
  keysToRotate(): readonly string[] {
    return this.#store
      .sql(
        `SELECT name FROM (SELECT name, max(version), decrypt_only FROM key_version WHERE state = 'active' GROUP BY name)
         WHERE decrypt_only = 1 AND name IN (SELECT name FROM key_version WHERE provenance IN ('created', 'replicated'))
         ORDER BY name`,
      )
      .all()
      .map(({ name }) => String(name));
  }

  /** Drops what is of use with the old log alone. Part of the transaction that is open. */
  leaveLog(): void {
    for (const statement of [
      'DELETE FROM log_progress',
      // A request that is made again would go on with the approval and the budget that it took.
      'DELETE FROM request',
      'DELETE FROM request_secret',
      'DELETE FROM approval_notice',
      // No revocation has this number: each CRL is signed anew as soon as its key can.
      'UPDATE crl SET covers = -1',
    ])
      this.#store.sql(statement).run();
  }

  /** Runs `replay`, and leaves free the numbers of versions that it finds lost: their ciphertexts open under those numbers alone. */
  keepingNumbersFree(replay: () => void): void {
    const before = this.#store.sql('SELECT name, version FROM key_lost').all();
    replay();
    this.#store.sql('DELETE FROM key_lost').run();
    for (const row of before)
      this.#store.sql('INSERT INTO key_lost VALUES (:name, :version)').run({ ...row });
  }
}
