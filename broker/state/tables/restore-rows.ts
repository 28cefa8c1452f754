/** Stores the state's restore history, and applies the restrictions that a restore requires. */

import type { StateStore } from '../sqlite/database.ts';

interface RestoreRow {
  /** The origin of the audit log that the restore started. */
  readonly origin: string;
  /** The backed-up audit log's origin. Empty if the log continues and the row records leaving a cluster. */
  readonly predecessor: string;
  /** RFC 3339. */
  readonly at: string;
  /** The base for this log's CRL and key status numbers. It exceeds every number that an earlier log issued. */
  readonly numberFloor: number;
  /** The usage totals of all earlier logs, as JSON. */
  readonly sums: string;
}

/** Uses Unix microseconds, because no log grows that fast. The second term covers a clock that is behind. */
export function numberFloorAt(at: string, before: RestoreRow | undefined): number {
  return Math.max(Date.parse(at) * 1000, (before?.numberFloor ?? 0) + 2 ** 40);
}

export class RestoreRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Leaves out the earlier members, which `EarlierMemberRows` keeps in the same column. */
  last(): RestoreRow | undefined {
    return this.#store
      .sql(
        `SELECT origin, predecessor, at, number_floor AS numberFloor, json_remove(sums, '$.members') AS sums
         FROM restore ORDER BY rowid DESC LIMIT 1`,
      )
      .get() as RestoreRow | undefined;
  }

  put(row: RestoreRow): void {
    this.#store
      .sql(
        'INSERT INTO restore VALUES (:origin, :predecessor, :at, :numberFloor, :sums) ON CONFLICT DO UPDATE SET number_floor = excluded.number_floor',
      )
      .run({ ...row });
  }

  /** Returns true if a restore has replaced the audit log with this origin. */
  hasEnded(origin: string): boolean {
    return this.#store.sql('SELECT 1 FROM restore WHERE predecessor = ?').get(origin) !== undefined;
  }

  /** Makes every AES key version decrypt-only. */
  stopEncrypting(): void {
    this.#store.sql("UPDATE key_version SET decrypt_only = 1 WHERE spec ->> '$.type' = 'aes'").run();
  }

  /** Returns the created or replicated keys whose current version is decrypt-only. */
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

  isDecryptOnly(key: string, version: number): boolean {
    const query = 'SELECT 1 FROM key_version WHERE name = ? AND version = ? AND decrypt_only = 1';
    return this.#store.sql(query).get(key, version) !== undefined;
  }

  /** Deletes the data that is valid only with the old audit log. Runs in the caller's transaction. */
  leaveLog(): void {
    for (const statement of [
      'DELETE FROM log_progress',
      // A retry would otherwise reuse its old approval and budget reservation.
      'DELETE FROM request',
      'DELETE FROM request_secret',
      'DELETE FROM approval_notice',
      // No revocation has this number, so each CRL is signed again as soon as its key is usable.
      'UPDATE crl SET covers = -1',
    ])
      this.#store.sql(statement).run();
  }

  /** Runs `replay` without reserving missing versions' numbers: their ciphertexts decrypt only under those. */
  keepingNumbersFree(replay: () => void): void {
    const before = this.#store.sql('SELECT name, version FROM key_lost').all();
    replay();
    this.#store.sql('DELETE FROM key_lost').run();
    for (const row of before)
      this.#store.sql('INSERT INTO key_lost VALUES (:name, :version)').run({ ...row });
  }
}
