/** Gives a lower bound on the age of shared window rows: how long this broker has run since it first saw each row. */

import type { StateStore } from '../../../../state/sqlite/database.ts';
import {
  leaseMs,
  type SharedWindow,
  type WindowExpiry,
  type WindowRow,
  WindowRows,
} from '../../../../state/tables/window-rows.ts';
import { type Sighting, WindowSightingRows } from '../../../../state/tables/window-sighting-rows.ts';
import type { Charge } from '../charges.ts';
import { AbsenceAges } from './absence-ages.ts';

/** Once sightings have been thinned, a row can look younger than it is by this fraction of its age. */
const AGE_PRECISION = 1 / 256;
const THINNING_INTERVAL = 1024;

/**
 * Uses no wall clock, so a wrong or changed clock cannot expire rows early. In exchange, rows do not age at a broker
 * while it is down; only the other brokers count that time.
 */
export class RowAges {
  readonly absences: AbsenceAges;
  readonly #rows: WindowRows;
  readonly #seen: WindowSightingRows;
  readonly #now: () => number;
  readonly #offsetMs: number;
  #sightings: Sighting[];
  #thinAt = THINNING_INTERVAL;

  /** @param now returns monotonic milliseconds */
  constructor(store: StateStore, now: () => number) {
    this.absences = new AbsenceAges(store, now);
    this.#rows = new WindowRows(store);
    this.#seen = new WindowSightingRows(store);
    this.#now = now;
    const { runMs, sightings } = this.#seen.get();
    this.#offsetMs = runMs - now();
    // Sightings beyond the last row belong to a cluster that this broker has left.
    this.#sightings = (sightings.at(-1)?.[0] ?? 0) <= this.#rows.lastNumber() ? [...sightings] : [];
  }

  get #runMs(): number {
    return this.#offsetMs + this.#now();
  }

  /** Call it whenever the local replica may have new rows, because a late call makes them look younger. */
  observe(): void {
    const number = this.#rows.lastNumber();
    if (number <= (this.#sightings.at(-1)?.[0] ?? 0)) return;
    this.#sightings.push([number, Math.ceil(this.#runMs)]);
    if (this.#sightings.length >= this.#thinAt) this.#thin();
  }

  /** Returns the highest row number up to which all rows are at least `ageMs` old. */
  olderThan(ageMs: number): number {
    const latest = this.#runMs - ageMs;
    return this.#sightings[this.#first(([, at]) => at > latest) - 1]?.[0] ?? 0;
  }

  runOut(perMs: number): WindowExpiry {
    return { perMs, spentUpTo: this.olderThan(perMs), heldUpTo: this.olderThan(perMs + leaseMs(perMs)) };
  }

  /** Returns the charge's window with the current expiry cut-offs. */
  windowOf({ limit, subject }: Omit<Charge, 'amount'>): SharedWindow {
    return { counter: limit.id, subject, max: limit.max, ...this.runOut(limit.perMs!) };
  }

  /** Returns the milliseconds until the window has capacity for `amount`, or undefined if it has now. */
  waitFor(amount: number, window: SharedWindow, rows: readonly WindowRow[]): number | undefined {
    const { max, perMs } = window;
    const withheld = this.absences.releases(window);
    let excess = [...rows, ...withheld].reduce((sum, row) => sum + row.amount, amount - max);
    if (excess <= 0) return undefined;
    const runMs = this.#runMs;
    const ends = rows.map(({ number, amount, holder }) => {
      const seenAt = this.#sightings[this.#first(([upTo]) => upTo >= number)]?.[1] ?? runMs;
      return { amount, inMs: seenAt - runMs + perMs + (holder === null ? 0 : leaseMs(perMs)) };
    });
    for (const end of [...ends, ...withheld].sort((a, b) => a.inMs - b.inMs)) {
      excess -= end.amount;
      if (excess <= 0) return Math.max(1, Math.ceil(end.inMs));
    }
    return Number.POSITIVE_INFINITY;
  }

  /** Saves the sightings. `lowest` is the lowest number that any row has or started with. @throws if the write fails */
  save(lowest: number): void {
    this.#sightings = this.#sightings.filter(([number]) => number >= lowest);
    this.#seen.put({ runMs: Math.floor(this.#runMs), sightings: this.#sightings });
  }

  /** Binary-searches for the first sighting that satisfies `holds`. All later sightings must satisfy it too. */
  #first(holds: (sighting: Sighting) => boolean): number {
    let [low, high] = [0, this.#sightings.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (holds(this.#sightings[middle]!)) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /** Drops closely spaced sightings. Their rows count as first seen at the next sighting. */
  #thin(): void {
    const runMs = this.#runMs;
    const kept: Sighting[] = [];
    for (const [i, sighting] of this.#sightings.entries()) {
      const [before, next] = [kept.at(-1), this.#sightings[i + 1]];
      if (
        before === undefined ||
        next === undefined ||
        next[1] - before[1] > (runMs - next[1]) * AGE_PRECISION
      )
        kept.push(sighting);
    }
    this.#sightings = kept;
    this.#thinAt = kept.length + THINNING_INTERVAL;
  }
}
