/** Stores which reads of a key version the requester of its scheduled destruction has accepted. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** The last accepted read in one audit log. */
export interface AcceptedRead {
  readonly origin: string;
  readonly leaf: number;
}

interface VersionName {
  readonly key: string;
  readonly version: number;
}

export type AcceptedReadStore = Port<AcceptedReadRows>;

const DELETE = 'DELETE FROM key_accepted_read WHERE key = ? AND version = ?';

/** `scheduledAt` is the version's `stateStamp`, which tells this waiting period from a cancelled one. */
export class AcceptedReadRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the versions that have accepted reads. */
  versions(): readonly VersionName[] {
    if (!this.#store.hasTable('key_accepted_read')) return [];
    return this.#store
      .sql('SELECT DISTINCT key, version FROM key_accepted_read ORDER BY key, version')
      .all() as unknown as VersionName[];
  }

  of(key: string, version: number, scheduledAt: string): readonly AcceptedRead[] {
    if (!this.#store.hasTable('key_accepted_read')) return [];
    return this.#store
      .sql(
        'SELECT origin, leaf FROM key_accepted_read WHERE key = ? AND version = ? AND scheduled_at = ? ORDER BY origin',
      )
      .all(key, version, scheduledAt) as unknown as AcceptedRead[];
  }

  /** Replaces the version's accepted reads. Does nothing unless the version is still in that waiting period. */
  put(key: string, version: number, scheduledAt: string, reads: readonly AcceptedRead[]): void {
    if (!this.#isWaiting(key, version, scheduledAt)) return;
    this.#store.changeTable('key_accepted_read', () => {
      this.#store.sql(DELETE).run(key, version);
      const insert = this.#store.sql('INSERT INTO key_accepted_read VALUES (?, ?, ?, ?, ?)');
      for (const { origin, leaf } of reads) insert.run(key, version, scheduledAt, origin, leaf);
    });
  }

  #isWaiting(key: string, version: number, scheduledAt: string): boolean {
    const select = this.#store.sql(
      "SELECT 1 FROM key_version WHERE name = ? AND version = ? AND state = 'destroy-scheduled' AND state_since = ?",
    );
    return select.get(key, version, scheduledAt) !== undefined;
  }
}

/** For the writes that end a waiting period. */
export function forgetAcceptedReads(store: StateStore, key: string, version: number): void {
  if (!store.hasTable('key_accepted_read')) return;
  store.changeTable('key_accepted_read', () => store.sql(DELETE).run(key, version));
}
