/** Stores scheduled destructions of key versions, with their due time, requester and progress. */

import {
  type DestructionItems,
  type DestructionProgress,
  decodeDoneColumn,
  encodeDestruction,
  encodeProgress,
  REFUSED_DECRYPTION,
  type RefusedDecryption,
} from '../encodings/destruction-items.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { forgetAcceptedReads } from './accepted-read-rows.ts';
import { type StateTime, stateStamp } from './key-rows.ts';

export { REFUSED_DECRYPTION, type RefusedDecryption };

export interface DestructionRow extends DestructionItems {
  readonly key: string;
  readonly version: number;
  /** Unix milliseconds. The destruction can be cancelled until then. */
  readonly dueAt: number;
  /** The number of ciphertexts that the requester agreed to lose. */
  readonly abandoned: number;
  /** The operator's SPIFFE ID, or `lastmile` if the state had lost that information. */
  readonly by: string;
  readonly reason: string;
}

/** Ignores the refusal of an earlier waiting period, which a slow broker may have added. */
export function refusalOf(row: DestructionRow, version: StateTime): RefusedDecryption | undefined {
  return row.refusals?.find(({ scheduledAt }) => scheduledAt === stateStamp(version));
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
  put(row: DestructionRow): void {
    const { key, version, dueAt, abandoned, by, reason } = row;
    const { done } = encodeDestruction(row);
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

  /** Adds one more token or refusal. Safe when two brokers report different ones concurrently. */
  putDone(key: string, version: number, progress: DestructionProgress): void {
    this.#store
      .sql(
        `UPDATE key_destruction SET done = json_insert(done, '$[#]', ?3)
         WHERE key = ?1 AND version = ?2 AND NOT EXISTS (SELECT 1 FROM json_each(done) WHERE value = ?3)`,
      )
      .run(key, version, encodeProgress(progress));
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
  return { ...row, ...decodeDoneColumn(row.done) };
}
