/** Stores, by token serial, whether logins are on hold and the progress of the last PIN change. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/**
 * - `waiting`: the operator has yet to confirm that other brokers hold their logins.
 * - `changing`: logins are on hold, and C_SetPIN may have been called.
 * - `changed`: the token has the new PIN. A new worker must verify it and take over.
 * - `done`: no worker has the old PIN.
 */
export const PIN_STEPS = ['waiting', 'changing', 'changed', 'done'] as const;

export interface PinRow {
  readonly serial: string;
  /** The row's revision, from 1. If the state and the audit log differ, the higher revision wins. */
  readonly number: number;
  /** Set by `tokens hold`. */
  readonly isHeld: boolean;
  readonly step: (typeof PIN_STEPS)[number] | 'none';
  /** The sources of the old and the next PIN, as the login ledger names them (`file:/etc/…`). Never a PIN. */
  readonly old: string;
  readonly next: string;
  /** The `next` file's last write before the token accepted its PIN, in Unix ns. Empty if unknown or not a file. */
  readonly written: string;
}

export type PinStore = Port<PinRows>;

export class PinRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  all(): readonly PinRow[] {
    return this.#store
      .sql('SELECT serial, number, held, step, old, next, written FROM token_pin ORDER BY serial')
      .all()
      .map(({ held, ...row }) => ({ ...row, isHeld: held === 1 }) as PinRow);
  }

  /** @returns false, without writing, if the stored row has the same or a higher number */
  put({ serial, number, isHeld, step, old, next, written }: PinRow): boolean {
    const { changes } = this.#store
      .sql(
        `INSERT INTO token_pin (serial, number, held, step, old, next, written) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
         ON CONFLICT DO UPDATE SET number = ?2, held = ?3, step = ?4, old = ?5, next = ?6, written = ?7 WHERE number < ?2`,
      )
      .run(serial, number, Number(isHeld), step, old, next, written);
    return changes > 0;
  }
}
