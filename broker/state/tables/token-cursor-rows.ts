/** Stores how far this broker has applied the cluster's token state to its local login ledger, drains and PINs. */

import type { StateStore } from '../sqlite/database.ts';

export interface TokenCursor {
  /** The last `LoginTurn.unblocks` applied. */
  readonly unblocks: number;
  /** The last `PinPlan.changes` applied. */
  readonly changes: number;
  /** True if the local drain mirrors the cluster's drain, and ends with it. */
  readonly isDrained: boolean;
  /** Set if the local hold mirrors the cluster's hold. It names the PIN to use afterwards. */
  readonly afterHold: '' | 'same' | 'next_pin';
}

/** The table is local and has no port. */
export class TokenCursorRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns undefined if this broker has never used the device in a cluster. */
  find(serial: string): TokenCursor | undefined {
    const row = this.#store
      .sql(
        'SELECT unblocks, changes, drained AS isDrained, after_hold AS afterHold FROM token_followed WHERE serial = ?',
      )
      .get(serial);
    return row && ({ ...row, isDrained: row['isDrained'] === 1 } as TokenCursor);
  }

  all(): ReadonlyMap<string, TokenCursor> {
    const cursors = new Map<string, TokenCursor>();
    for (const { serial } of this.#store.sql('SELECT serial FROM token_followed').all()) {
      const cursor = this.find(String(serial));
      if (cursor !== undefined) cursors.set(String(serial), cursor);
    }
    return cursors;
  }

  /** Durable on return. */
  put(serial: string, { unblocks, changes, isDrained, afterHold }: TokenCursor): void {
    this.#store
      .sql('REPLACE INTO token_followed VALUES (?, ?, ?, ?, ?)')
      .run(serial, unblocks, changes, Number(isDrained), afterHold);
  }
}
