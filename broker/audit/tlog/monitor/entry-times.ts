/**
 * Detects misdated entries. A bundle assumes that the entries between two `log.heads` are those of the period between
 * their times, so a misdated entry can hide a key use from a bundle that still verifies.
 */

import { CLOCK_SKEW_MS } from '../heads/commitment.ts';

/** Tolerates a leap second. */
const STEP_BACK_MS = 1000;

/** Tracks entry times during one check. Compares them as strings, as bundle verifiers do. */
export class EntryTimes {
  #latest: string;
  #steps = 0;
  #largest = { ms: 0, text: '' };

  constructor(latest: string) {
    this.#latest = latest;
  }

  /** The latest entry time since the last reported backward jump. */
  get latest(): string {
    return this.#latest;
  }

  add(time: string, leafIndex: number): void {
    const latest = this.#latest;
    if (time < latest) {
      const areTimes = [time, latest].every((text) => new Date(text).toJSON() === text);
      const ms = areTimes ? Math.abs(Date.parse(latest) - Date.parse(time)) : Number.POSITIVE_INFINITY;
      if (ms <= STEP_BACK_MS) return;
      this.#steps++;
      if (ms > this.#largest.ms)
        this.#largest = { ms, text: `at entry ${leafIndex} from ${latest} to ${time}` };
    }
    this.#latest = time;
  }

  get backwardJumps(): string | undefined {
    if (this.#steps === 0) return undefined;
    return `the time goes back ${this.#steps === 1 ? '' : `${this.#steps} times, furthest `}${this.#largest.text}`;
  }

  /** @param now Unix milliseconds */
  isAhead(now: number): boolean {
    return this.#latest > new Date(now + CLOCK_SKEW_MS).toISOString();
  }
}
