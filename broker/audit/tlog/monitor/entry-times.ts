/**
 * Follows the times of a log's entries. A bundle takes the stretch between two `log.heads` for the period between their times, so one
 * misdated entry keeps a use out of a bundle whose proofs all hold.
 */

import { CLOCK_SKEW_MS } from '../heads/commitment.ts';

/** A leap second. */
const STEP_BACK_MS = 1000;

/** Of the entries of one check. Times are compared as text, as verifiers of bundles compare them. */
export class EntryTimes {
  #latest: string;
  #steps = 0;
  #largest = { ms: 0, text: '' };

  /** @param latest of the check before */
  constructor(latest: string) {
    this.#latest = latest;
  }

  /** The latest time since the last step back that was reported. */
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

  /** Undefined: the time never went back. */
  get stepsBack(): string | undefined {
    if (this.#steps === 0) return undefined;
    return `the time goes back ${this.#steps === 1 ? '' : `${this.#steps} times, furthest `}${this.#largest.text}`;
  }

  /** @param now milliseconds of the Unix epoch */
  isAhead(now: number): boolean {
    return this.#latest > new Date(now + CLOCK_SKEW_MS).toISOString();
  }
}
