/** The arithmetic of both comparisons, for one key version on one token. All numbers are calls. No I/O and no clock. */

import type { Tally } from '../../../hsm-adapters/supervisor/use-meter.ts';
import type { KeyRow } from './records.ts';

/** The broker's tally just before and just after the token's count was taken. */
export interface Cut {
  readonly before: Readonly<Tally>;
  readonly after: Readonly<Tally>;
  /** Milliseconds of a monotonic clock. */
  readonly now: number;
  /** How long after a call the token's count has it, at most. */
  readonly delayMs: number;
}

/** What a growing number was at least so long ago. */
class Lagged {
  #old = Number.NEGATIVE_INFINITY;
  #next: { readonly value: number; readonly at: number } | undefined;

  update(value: number, now: number, lagMs: number): number {
    if (lagMs === 0) return value;
    if (this.#next === undefined || now - this.#next.at >= lagMs) {
      this.#old = this.#next?.value ?? this.#old;
      this.#next = { value, at: now };
    }
    return this.#old;
  }
}

/**
 * Balances are kept for good, not by interval: a call that one side counts later than the other is never a finding, and a use
 * that calls in flight hide at one reading is found at a later one.
 */
export class KeyAccount {
  /** Calls that `key-use` entries tell of, since this broker started. */
  entries = 0;
  /** Calls that were done long enough ago and that the token's count lacks. */
  behind = 0;
  /** The last value of the token's usage counter. */
  counter: number | undefined;
  readonly #tally: Tally;
  /** What of `entries` stands for no request (attempts that sent none), less the requests that were found to have no entry. */
  #entriesApart = 0;
  readonly #askedEarlier = new Lagged();
  #differenceFound = 0;
  /** How much of the tally's `done` the token has counted, and how much of its `doubtful` is used up or has lapsed. */
  #doneCounted = 0;
  #doubtSpent = 0;
  readonly #doneEarlier = new Lagged();
  #rest: { readonly asked: number; readonly since: number } | undefined;
  /** While the token's count only gives the baseline: the first reading, once there was one. */
  #baseline: { first?: Cut } | undefined;
  #token = 0;
  #excused = 0;
  #recorded = { entries: 0, own: 0, worker: 0, unreported: 0, token: 0, excused: 0 };

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  /** Goes on from what an earlier broker has recorded. */
  restore({ due = 0, doubtful = 0, counter, baseline }: KeyRow): void {
    this.#doneCounted -= due;
    this.#doubtSpent -= doubtful;
    this.counter = counter;
    if (baseline === true) this.takeBaseline();
  }

  /** Calls that another process of this broker has made, or may have. */
  allow(calls: number): void {
    this.#doubtSpent -= calls;
  }

  /** What the token has counted so far cannot be held against anything. */
  takeBaseline(): void {
    this.#baseline ??= {};
  }

  /** The token's count is not going to show what it lacks. */
  writeOff(): void {
    this.#doneCounted += this.behind;
    this.behind = 0;
  }

  /** @returns by how much the workers' counters have differed from their answers since the last call */
  compareWorker(): number {
    const found = this.#tally.difference - this.#differenceFound;
    this.#differenceFound += found;
    return found;
  }

  /** @returns how many more requests are older than `graceMs` and still have no entry */
  compareEntries(now: number, graceMs: number): number {
    const asked = this.#tally.asked - this.#tally.own;
    this.#entriesApart = Math.max(this.#entriesApart, this.entries - asked);
    const entered = this.entries - this.#entriesApart;
    const found = Math.max(0, this.#askedEarlier.update(asked, now, graceMs) - entered);
    this.#entriesApart -= found;
    return found;
  }

  /**
   * @param counted by the token since the reading before
   * @returns how many more calls the broker cannot have made
   */
  compareToken(counted: number, cut: Cut): number {
    const { before, after, now, delayMs } = cut;
    this.#token += counted;
    this.#doneCounted += counted;
    if (this.#baseline !== undefined) {
      this.#baseline.first ??= cut;
      const { first } = this.#baseline;
      // Calls from before the first reading may show for `delayMs` yet.
      if (now - first.now < delayMs) return 0;
      this.#baseline = undefined;
      // Of those since then, nobody knows which this reading had.
      this.#doneCounted = after.done + after.pending;
      this.#doubtSpent = first.before.doubtful - (this.#doneCounted - first.before.done);
    }
    const excess = Math.max(0, this.#doneCounted - after.done - after.pending);
    const excused = Math.min(excess, after.doubtful - this.#doubtSpent);
    this.#doubtSpent += excused;
    this.#excused += excused;
    this.#doneCounted -= excess;
    this.behind = Math.max(0, this.#doneEarlier.update(before.done, now, delayMs) - this.#doneCounted);
    // Otherwise failed calls that the token did not count could be saved up, and spent on uses around the broker.
    if (this.#isAtRest(cut) && this.#doneCounted === after.done) this.#doubtSpent = after.doubtful;
    return excess - excused;
  }

  /** Whether the token has had the time to count all that it was asked. */
  #isAtRest({ before, after, now, delayMs }: Cut): boolean {
    if (before.pending > 0 || before.asked !== after.asked) return false;
    if (this.#rest?.asked !== after.asked) this.#rest = { asked: after.asked, since: now };
    return now - this.#rest.since >= delayMs;
  }

  /** Since this broker started. */
  totals() {
    const { own, worker, unreported } = this.#tally;
    return { entries: this.entries, own, worker, unreported, token: this.#token, excused: this.#excused };
  }

  /** What has happened since the last record, and what to call once that is durable. */
  period(): { readonly counts: Partial<KeyRow>; readonly recorded: () => void } {
    const totals = this.totals();
    const names = Object.keys(totals) as (keyof typeof totals)[];
    const counts = names.map((name) => [name, totals[name] - this.#recorded[name]] as const);
    return {
      counts: Object.fromEntries(counts.filter(([, count]) => count !== 0)),
      recorded: () => {
        this.#recorded = totals;
      },
    };
  }

  /** What the next broker needs. It hears no answer to what is pending. */
  balance(): Partial<KeyRow> {
    const { done, doubtful, pending } = this.#tally;
    const { counter } = this;
    if (this.#baseline !== undefined) return { counter, baseline: true };
    return {
      counter,
      due: done - this.#doneCounted || undefined,
      doubtful: doubtful + pending - this.#doubtSpent || undefined,
    };
  }
}
