/** Stores the token objects that an operator has declared not to be versions of the key that their label names. */

import type { StateStore } from '../sqlite/database.ts';
import { portOf } from '../sqlite/port.ts';
import { KeyRows } from './key-rows.ts';

interface DismissedObject {
  readonly key: string;
  readonly version: number;
  readonly tokenSerial: string;
  readonly ckaId: string;
}

/** A dismissal is a row of `key_lost` under a name that no key can have. */
export class Dismissals {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Reads the local replica, so it includes the dismissals of peers. */
  has(object: DismissedObject): boolean {
    return new KeyRows(this.#store).lostVersion(rowName(object)) !== 0;
  }

  /** Idempotent, and durable when it resolves. */
  add(object: DismissedObject): Promise<void> {
    return portOf(KeyRows, this.#store).putLostVersion(rowName(object), object.version);
  }
}

function rowName({ key, version, tokenSerial, ckaId }: DismissedObject): string {
  return `dismissed ${JSON.stringify([key, version, tokenSerial, ckaId])}`;
}
