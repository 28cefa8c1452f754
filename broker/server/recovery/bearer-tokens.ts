/** Puts the bindings of bearer tokens back into the state from the log: without its row, a stolen token binds to the thief's key. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { BearerRow, BearerRows } from '../../state/tables/bearer-rows.ts';
import type { Differences, Replayer } from './differences.ts';
import { type Place, placeOf } from './restrictions.ts';

/** More than the skew that a token is allowed, less than the hour after which the state forgets it. */
const MARGIN_MS = 30 * 60_000;

export class BearerReplay implements Replayer {
  readonly #rows: BearerRows;
  #found: (readonly [BearerRow, Place])[] = [];
  #sweepAt = 1024;
  /** Of the last attestation. The log's own time: the machine's may be wrong at a start. */
  #time = 0;

  constructor(rows: BearerRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    const bound: unknown = entry.kind === 'attestation' ? entry.detail?.['bound'] : undefined;
    if (!Array.isArray(bound)) return;
    this.#time = Date.parse(entry.time);
    for (const row of bound as BearerRow[]) this.#found.push([row, placeOf(entry)]);
    if (this.#found.length >= this.#sweepAt) this.#sweep();
  }

  settle(differences: Differences): void {
    this.#sweep();
    for (const [row, place] of this.#found)
      if (this.#rows.put(row)) differences.add('bearer', row.digest, place);
  }

  /** A state that was lost reads years of entries. */
  #sweep(): void {
    this.#found = this.#found.filter(([{ expires }]) => expires + MARGIN_MS > this.#time);
    this.#sweepAt = 1024 + 2 * this.#found.length;
  }
}
