/** Versions of keys that are to be destroyed: when, for whom, and on which tokens it is done. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface DestructionRow {
  readonly key: string;
  readonly version: number;
  /** Milliseconds of the Unix epoch: until then it can be taken back. */
  readonly dueAt: number;
  /** How many ciphertexts are lost with it, by the word of who wanted it. */
  readonly abandoned: number;
  /** Serials of the tokens on which it is no more. */
  readonly done: readonly string[];
  /** SPIFFE ID of the operator, or `lastmile` where the state had lost who it was. */
  readonly by: string;
  readonly reason: string;
}

/** That a version is to be destroyed, its own state says; the row has what is beside that. */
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

  /** In place of what was there. */
  put({ key, version, dueAt, abandoned, done, by, reason }: DestructionRow): void {
    this.#store
      .sql(
        `INSERT OR REPLACE INTO key_destruction (key, version, due_at, abandoned, done, by, reason)
         VALUES (?, ?, ?, ?, ?, ?, ?)`,
      )
      .run(key, version, dueAt, abandoned, JSON.stringify(done), by, reason);
  }

  /** Unless there is one: the broker at which an operator has asked may write the true one at any moment. */
  add(row: DestructionRow): void {
    if (this.find(row.key, row.version) === undefined) this.put(row);
  }

  /** On one more token it is no more. Two brokers may say so of two tokens at once. */
  putDone(key: string, version: number, tokenSerial: string): void {
    this.#store
      .sql(
        `UPDATE key_destruction SET done = json_insert(done, '$[#]', ?3)
         WHERE key = ?1 AND version = ?2 AND NOT EXISTS (SELECT 1 FROM json_each(done) WHERE value = ?3)`,
      )
      .run(key, version, tokenSerial);
  }

  end(key: string, version: number): void {
    this.#store.sql('DELETE FROM key_destruction WHERE key = ? AND version = ?').run(key, version);
  }

  /** Unless the version is to be destroyed by now: then the row is that of a later scheduling. */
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
