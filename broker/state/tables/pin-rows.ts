/** For each token serial: whether its logins are held, and how far the last change of its PIN has come. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/**
 * - `waiting`: for the operator's word that other brokers hold their logins
 * - `changing`: logins are held, and C_SetPIN may have been called
 * - `changed`: the token has the next PIN; a fresh worker has to prove it and take over
 * - `done`: no worker has the old PIN any more
 */
export const PIN_STEPS = ['waiting', 'changing', 'changed', 'done'] as const;

export interface PinRow {
  readonly serial: string;
  /** Counts the changes of this row, from 1: of the state and the log, the higher number is right. */
  readonly number: number;
  /** By `tokens hold`. */
  readonly isHeld: boolean;
  readonly step: (typeof PIN_STEPS)[number] | 'none';
  /** Where the two PINs come from, as the login ledger names it (`file:/etc/…`). Never a PIN. */
  readonly old: string;
  readonly next: string;
  /** When the file of `next` was last written before the token took its PIN (ns since 1970). Empty: no file, or not known. */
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

  /** @returns false when the stored row has this number or a higher one: nothing is written then */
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
