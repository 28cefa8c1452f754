/** How old the rows of shared windows are at least: by the time for which this broker has run since it first saw them. */

import type { StateStore } from '../../../../state/sqlite/database.ts';
import { SeenRows, type Sighting } from '../../../../state/tables/seen-rows.ts';
import {
  leaseMs,
  type RunOut,
  type SharedWindow,
  type WindowRow,
  WindowRows,
} from '../../../../state/tables/window-rows.ts';
import type { Charge } from '../charges.ts';

/** Where there are many sightings, a row may look younger than it is by this share of its age. */
const GRAIN = 1 / 256;
const MANY = 1024;

/**
 * No wall clock has a part in it: one that is wrong, or is set while the broker is down, makes nothing older. So the time for which a
 * broker does not run counts at the others alone.
 */
export class Ages {
  readonly #rows: WindowRows;
  readonly #seen: SeenRows;
  readonly #now: () => number;
  readonly #offsetMs: number;
  #sightings: Sighting[];
  #thinAt = MANY;

  /** @param now monotonic milliseconds */
  constructor(store: StateStore, now: () => number) {
    this.#rows = new WindowRows(store);
    this.#seen = new SeenRows(store);
    this.#now = now;
    const { runMs, sightings } = this.#seen.get();
    this.#offsetMs = runMs - now();
    // Others are of a cluster that this state has left.
    this.#sightings = (sightings.at(-1)?.[0] ?? 0) <= this.#rows.lastNumber() ? [...sightings] : [];
  }

  get #runMs(): number {
    return this.#offsetMs + this.#now();
  }

  /** To be called when the copy may have new rows: the later, the younger they look. */
  look(): void {
    const number = this.#rows.lastNumber();
    if (number <= (this.#sightings.at(-1)?.[0] ?? 0)) return;
    this.#sightings.push([number, Math.ceil(this.#runMs)]);
    if (this.#sightings.length >= this.#thinAt) this.#thin();
  }

  /** All rows up to this number are at least so old. */
  olderThan(ageMs: number): number {
    const latest = this.#runMs - ageMs;
    return this.#sightings[this.#first(([, at]) => at > latest) - 1]?.[0] ?? 0;
  }

  runOut(perMs: number): RunOut {
    return { perMs, spentUpTo: this.olderThan(perMs), heldUpTo: this.olderThan(perMs + leaseMs(perMs)) };
  }

  /** As of now. */
  windowOf({ limit, subject }: Omit<Charge, 'amount'>): SharedWindow {
    return { counter: limit.id, subject, max: limit.max, ...this.runOut(limit.perMs!) };
  }

  /** Milliseconds until these rows leave room for so much; undefined: they do. */
  waitFor(amount: number, { max, perMs }: SharedWindow, rows: readonly WindowRow[]): number | undefined {
    let excess = rows.reduce((sum, row) => sum + row.amount, amount - max);
    if (excess <= 0) return undefined;
    const runMs = this.#runMs;
    const ends = rows.map(({ number, amount, holder }) => {
      const seenAt = this.#sightings[this.#first(([upTo]) => upTo >= number)]?.[1] ?? runMs;
      return { amount, inMs: seenAt - runMs + perMs + (holder === null ? 0 : leaseMs(perMs)) };
    });
    for (const end of ends.sort((a, b) => a.inMs - b.inMs)) {
      excess -= end.amount;
      if (excess <= 0) return Math.max(1, Math.ceil(end.inMs));
    }
    return Number.POSITIVE_INFINITY;
  }

  /** For the next life of this broker. @param lowest number that a row has, or began with @throws when the state cannot be written */
  keep(lowest: number): void {
    this.#sightings = this.#sightings.filter(([number]) => number >= lowest);
    this.#seen.put({ runMs: Math.floor(this.#runMs), sightings: this.#sightings });
  }

  /** The place of the first sighting for which it holds, as it does for all later ones. */
  #first(holds: (sighting: Sighting) => boolean): number {
    let [low, high] = [0, this.#sightings.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (holds(this.#sightings[middle]!)) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /** The rows of a sighting that goes count as seen with the next one. */
  #thin(): void {
    const runMs = this.#runMs;
    const kept: Sighting[] = [];
    for (const [i, sighting] of this.#sightings.entries()) {
      const [before, next] = [kept.at(-1), this.#sightings[i + 1]];
      if (before === undefined || next === undefined || next[1] - before[1] > (runMs - next[1]) * GRAIN)
        kept.push(sighting);
    }
    this.#sightings = kept;
    this.#thinAt = kept.length + MANY;
  }
}
