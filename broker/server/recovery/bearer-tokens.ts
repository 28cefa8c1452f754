/**
 * Restores bearer token bindings from the audit log, so that an attacker cannot rebind a stolen token. It also restores
 * the `RecordStore`'s records that attestation entries carry.
 */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { recoveredKindOf } from '../../state/records/namespaces.ts';
import type { BearerRow, BearerRows } from '../../state/tables/bearer-rows.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { type EntryPosition, entryPosition } from './restrictions.ts';

/** Longer than the allowed clock skew, and shorter than the hour after which the state deletes an expired binding. */
const MARGIN_MS = 30 * 60_000;

export class BearerReplay implements Replayer {
  readonly #rows: BearerRows;
  #found: (readonly [BearerRow, EntryPosition])[] = [];
  #sweepAt = 1024;
  /** Time of the last attestation entry. The system clock is not used because it may be wrong at startup. */
  #time = 0;

  constructor(rows: BearerRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    const bound: unknown = entry.kind === 'attestation' ? entry.detail?.['bound'] : undefined;
    if (!Array.isArray(bound)) return;
    this.#time = Date.parse(entry.time);
    for (const row of bound as BearerRow[]) this.#found.push([row, entryPosition(entry)]);
    if (this.#found.length >= this.#sweepAt) this.#sweep();
  }

  settle(differences: StateDifferences): void {
    this.#sweep();
    for (const [row, place] of this.#found) {
      if (this.#rows.put(row)) differences.add(recoveredKindOf(row), row.digest, place);
    }
  }

  /** Drops expired bindings to bound memory, since recovering a lost state may read years of entries. */
  #sweep(): void {
    this.#found = this.#found.filter(([{ expires }]) => expires + MARGIN_MS > this.#time);
    this.#sweepAt = 1024 + 2 * this.#found.length;
  }
}
