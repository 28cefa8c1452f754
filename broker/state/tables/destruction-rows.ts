/** Stores scheduled destructions of key versions, with their due time, requester and progress. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { forgetAcceptedReads } from './accepted-read-rows.ts';

export interface DestructionRow {
  readonly key: string;
  readonly version: number;
  /** Unix milliseconds. The destruction can be cancelled until then. */
  readonly dueAt: number;
  /** The number of ciphertexts that the requester agreed to lose. */
  readonly abandoned: number;
  /** The serials of the tokens on which the version has been destroyed, and the items of destruction-marks.ts. */
  readonly done: readonly string[];
  /** The operator's SPIFFE ID, or `lastmile` if the state had lost that information. */
  readonly by: string;
  readonly reason: string;
}

/** The version's own state determines whether it is to be destroyed. This row only adds the details. */
export type DestructionStore = Port<DestructionRows>;

const SELECT = 'SELECT key, version, due_at AS dueAt, abandoned, done, by, reason FROM key_destruction';

export class DestructionRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): readonly DestructionRow[] {
    return this.#store.sql(`${SELECT} ORDER BY key, version`).all().map(fromTable);
  }

  find(key: string, version: number): DestructionRow | undefined {
    const row = this.#store.sql(`${SELECT} WHERE key = ? AND version = ?`).get(key, version);
    return row === undefined ? undefined : fromTable(row);
  }

  /** Replaces any existing row. */
  put({ key, version, dueAt, abandoned, done, by, reason }: DestructionRow): void {
    this.#store
      .sql(
        `INSERT OR REPLACE INTO key_destruction (key, version, due_at, abandoned, done, by, reason)
         VALUES (?, ?, ?, ?, ?, ?, ?)`,
      )
      .run(key, version, dueAt, abandoned, JSON.stringify(done), by, reason);
  }

  /** Never replaces a row: the broker that received the operator's request may write the real one at any time. */
  add(row: DestructionRow): void {
    if (this.find(row.key, row.version) === undefined) this.put(row);
  }

  /** Records the destruction on one more token. Safe when two brokers report different tokens concurrently. */
  putDone(key: string, version: number, tokenSerial: string): void {
    this.#store
      .sql(
        `UPDATE key_destruction SET done = json_insert(done, '$[#]', ?3)
         WHERE key = ?1 AND version = ?2 AND NOT EXISTS (SELECT 1 FROM json_each(done) WHERE value = ?3)`,
      )
      .run(key, version, tokenSerial);
  }

  /** Also forgets the accepted reads, so that a plan which recovery has dropped leaves none of its overrides. */
  end(key: string, version: number): void {
    forgetAcceptedReads(this.#store, key, version);
    this.#store.sql('DELETE FROM key_destruction WHERE key = ? AND version = ?').run(key, version);
  }

  /** Keeps the row if the version has been scheduled for destruction again and the row belongs to that schedule. */
  endUnlessWanted(key: string, version: number): void {
    this.#store
      .sql(
        `DELETE FROM key_destruction WHERE key = ?1 AND version = ?2 AND NOT EXISTS (
           SELECT 1 FROM key_version WHERE name = ?1 AND version = ?2 AND state IN ('destroy-scheduled', 'destroying'))`,
      )
      .run(key, version);
  }
}

function fromTable(columns: object): DestructionRow {
  const row = columns as Omit<DestructionRow, 'done'> & { readonly done: string };
  return { ...row, done: JSON.parse(row.done) as readonly string[] };
}
