/**
 * Measures how long ago each absence began, which decides when the rate limits that it filled reopen. The leader
 * records the age in the journal, so that a restarted or new broker does not count from zero.
 */

import type { StateStore } from '../../../../state/sqlite/database.ts';
import { portOf } from '../../../../state/sqlite/port.ts';
import { AbsenceRows, type WindowHold } from '../../../../state/tables/absence-rows.ts';
import { type SharedWindow, WindowRows } from '../../../../state/tables/window-rows.ts';

const MIN_STEP_MS = 1000;
const MAX_STEP_MS = 3_600_000;
const STEP_SHARE = 1 / 64;

/** Returns the interval at which an age of about `agedMs` is recorded. */
function stepMs(agedMs: number): number {
  return Math.min(Math.max(agedMs * STEP_SHARE, MIN_STEP_MS), MAX_STEP_MS);
}

export class AbsenceAges {
  readonly #store: StateStore;
  readonly #now: () => number;
  /** By epoch, the monotonic time by which its absences had begun. */
  readonly #beganBy = new Map<string, number>();
  #isRecording = false;

  /** @param now returns monotonic milliseconds */
  constructor(store: StateStore, now: () => number) {
    this.#store = store;
    this.#now = now;
  }

  /** Returns the amounts that absences withhold from the window, and when each is released. */
  releases(window: SharedWindow): readonly { readonly amount: number; readonly inMs: number }[] {
    return new WindowRows(this.#store).withheld(window).map(({ hold, amount, untilAgeMs }) => ({
      amount,
      inMs: Math.max(MIN_STEP_MS, untilAgeMs + stepMs(untilAgeMs) - this.#ageOf(hold)),
    }));
  }

  /** Call it after each poll. @throws Failure STATE_UNAVAILABLE */
  async advance(isLeader: boolean): Promise<void> {
    const holds = new AbsenceRows(this.#store).windowHolds();
    const due = holds.find((hold) => this.#ageOf(hold) >= hold.agedMs + stepMs(hold.agedMs));
    if (due === undefined || !isLeader || this.#isRecording) return;
    this.#isRecording = true;
    try {
      await portOf(AbsenceRows, this.#store).age(due.epoch, Math.floor(this.#ageOf(due)));
    } finally {
      this.#isRecording = false;
    }
  }

  #ageOf({ epoch, agedMs }: WindowHold): number {
    const now = this.#now();
    const beganBy = Math.min(this.#beganBy.get(epoch) ?? now, now - agedMs);
    this.#beganBy.set(epoch, beganBy);
    return now - beganBy;
  }
}
