/** How far one broker has carried what its cluster says of a serial into its own ledger, drains and PINs. */

import type { StateStore } from '../sqlite/database.ts';

export interface Followed {
  /** As `LoginTurn` counts them. */
  readonly unblocks: number;
  /** As `PinPlan` counts them. */
  readonly changes: number;
  /** The broker's own drain is that of the cluster, and ends with it. */
  readonly isDrained: boolean;
  /** Its own hold is that of the cluster, and is followed by the PIN that it has, or by `next_pin`; empty: it is not. */
  readonly afterHold: '' | 'same' | 'next_pin';
}

/** Local by its nature, and so without a port. */
export class FollowedRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Undefined: this broker has not had the device in a cluster. */
  find(serial: string): Followed | undefined {
    const row = this.#store
      .sql(
        'SELECT unblocks, changes, drained AS isDrained, after_hold AS afterHold FROM token_followed WHERE serial = ?',
      )
      .get(serial);
    return row && ({ ...row, isDrained: row['isDrained'] === 1 } as Followed);
  }

  /** Durable when it returns. */
  put(serial: string, { unblocks, changes, isDrained, afterHold }: Followed): void {
    this.#store
      .sql('REPLACE INTO token_followed VALUES (?, ?, ?, ?, ?)')
      .run(serial, unblocks, changes, Number(isDrained), afterHold);
  }
}
