/** Compares the call counts for one key version on one token, without I/O or a clock. */

import type { Tally } from '../../../hsm-adapters/supervisor/use-meter.ts';
import type { KeyRow } from './records.ts';

/** Snapshots of the broker's tally from just before and just after the token's count was read. */
export interface TallySnapshots {
  readonly before: Readonly<Tally>;
  readonly after: Readonly<Tally>;
  /** Milliseconds of a monotonic clock. */
  readonly now: number;
  /** Maximum time until a call appears in the token's count. */
  readonly delayMs: number;
}

/** Tracks an increasing number, and returns a value that it had at least `lagMs` ago. */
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
 * Balances are never reset per interval, so a call that one side counts late is never a finding, and a bypass that
 * in-flight calls hide in one reading shows in a later one.
 */
export class KeyAccount {
  /** Calls recorded in `key-use` entries since this broker started. */
  entries = 0;
  /** Completed calls that are overdue in the token's count. */
  behind = 0;
  counter: number | undefined;
  readonly #tally: Tally;
  /** Correction to `entries`: attempts that sent no request, minus requests already reported as having no entry. */
  #entriesOffset = 0;
  readonly #askedEarlier = new Lagged();
  #differenceFound = 0;
  /** The part of the tally's `done` that the token has counted, and the part of `doubtful` that is spent or lapsed. */
  #doneCounted = 0;
  #doubtSpent = 0;
  readonly #doneEarlier = new Lagged();
  #idle: { readonly asked: number; readonly since: number } | undefined;
  /** Set while readings only establish a baseline. `first` is the first such reading. */
  #baseline: { first?: TallySnapshots } | undefined;
  /** The most of the uncounted calls that a gap can have lost. The others are only late. */
  #maybeLost = 0;
  #token = 0;
  #excused = 0;
  #recorded = { entries: 0, own: 0, worker: 0, unreported: 0, token: 0, excused: 0 };

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  /** Resumes from the balance that an earlier broker process recorded. */
  restore({ due = 0, doubtful = 0, maybeLost = 0, counter, baseline }: KeyRow): void {
    this.#doneCounted -= due + maybeLost;
    this.#doubtSpent -= doubtful - maybeLost;
    this.#maybeLost = maybeLost;
    this.counter = counter;
    if (baseline === true) this.takeBaseline();
  }

  /** Allows for calls that another process of this broker made, or may have made. */
  allow(calls: number): void {
    this.#doubtSpent -= calls;
  }

  /** Restarts from a new baseline, because the token's count so far cannot be compared. */
  takeBaseline(): void {
    this.#baseline ??= {};
  }

  /**
   * Notes that a gap before the reading `cut` may have lost any call that is uncounted. Call it before comparing that
   * reading. Unlike a new baseline, this still finds the bypasses that the count does have.
   */
  forgiveMissing({ after }: TallySnapshots): void {
    this.#maybeLost = Math.max(0, after.done + after.pending - this.#doneCounted);
  }

  /** Stops waiting for the calls that the token's count lacks. */
  writeOff(): void {
    this.#doneCounted += this.behind;
    this.behind = 0;
  }

  /** Returns the new difference between the workers' counters and their responses since the last call. */
  compareWorker(): number {
    const found = this.#tally.difference - this.#differenceFound;
    this.#differenceFound += found;
    return found;
  }

  /** Returns the number of newly found requests that are older than `graceMs` and still have no entry. */
  compareEntries(now: number, graceMs: number): number {
    const asked = this.#tally.asked - this.#tally.own;
    this.#entriesOffset = Math.max(this.#entriesOffset, this.entries - asked);
    const entered = this.entries - this.#entriesOffset;
    const found = Math.max(0, this.#askedEarlier.update(asked, now, graceMs) - entered);
    this.#entriesOffset -= found;
    return found;
  }

  /** Returns how many new calls the broker cannot have made, given those `counted` since the previous reading. */
  compareToken(counted: number, cut: TallySnapshots): number {
    const { before, after, now, delayMs } = cut;
    this.#token += counted;
    this.#doneCounted += counted;
    if (this.#baseline !== undefined) {
      this.#baseline.first ??= cut;
      const { first } = this.#baseline;
      // Calls from before the first reading can still appear for up to `delayMs`.
      if (now - first.now < delayMs) return 0;
      this.#baseline = undefined;
      // This reading may or may not include the calls since the first one, so allow for all of them.
      this.#doneCounted = after.done + after.pending;
      this.#doubtSpent = first.before.doubtful - (this.#doneCounted - first.before.done);
    }
    const excess = Math.max(0, this.#doneCounted - after.done - after.pending);
    const excused = Math.min(excess, after.doubtful - this.#doubtSpent);
    this.#doubtSpent += excused;
    this.#excused += excused;
    this.#doneCounted -= excess;
    const overdue = Math.max(0, this.#doneEarlier.update(before.done, now, delayMs) - this.#doneCounted);
    this.behind = overdue - this.#writeOffLost(overdue, after);
    // Expire the allowance for failed calls that the token never counted, or it could grow and hide a bypass.
    if (this.#isSettled(cut) && this.#doneCounted === after.done) this.#doubtSpent = after.doubtful;
    return excess - excused;
  }

  /**
   * Writes off the overdue calls that a gap explains, and returns their number. On a busy key, lines of newer calls
   * stand in for some lost ones, so later readings write off the rest. A fixed allowance for them could never lapse:
   * kept, it would excuse bypasses, and dropped, it would turn late lines into findings.
   */
  #writeOffLost(overdue: number, after: Readonly<Tally>): number {
    const uncounted = after.done + after.pending - this.#doneCounted;
    const lost = Math.min(overdue, this.#maybeLost);
    this.#doneCounted += lost;
    this.#maybeLost = Math.min(this.#maybeLost, uncounted) - lost;
    return lost;
  }

  /** True if the key has been idle long enough for the token to count every call. */
  #isSettled({ before, after, now, delayMs }: TallySnapshots): boolean {
    if (before.pending > 0 || before.asked !== after.asked) return false;
    if (this.#idle?.asked !== after.asked) this.#idle = { asked: after.asked, since: now };
    return now - this.#idle.since >= delayMs;
  }

  /** Returns the totals since this broker started. */
  totals() {
    const { own, worker, unreported } = this.#tally;
    return { entries: this.entries, own, worker, unreported, token: this.#token, excused: this.#excused };
  }

  /** Returns the counts since the last record, and a callback to run once the new record is durable. */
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

  /** Returns the balance for the next broker process, for which pending calls are doubtful. */
  balance(): Partial<KeyRow> {
    const { done, doubtful, pending } = this.#tally;
    const { counter } = this;
    if (this.#baseline !== undefined) return { counter, baseline: true };
    // In the entry's format, calls that may be lost count as `doubtful` instead of `due`. `restore` reverses this.
    return {
      counter,
      due: done - this.#doneCounted - this.#maybeLost || undefined,
      doubtful: doubtful + pending - this.#doubtSpent + this.#maybeLost || undefined,
      maybeLost: this.#maybeLost || undefined,
    };
  }
}
