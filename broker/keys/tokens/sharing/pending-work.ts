/** Follows the work in one token until its device has finished it, even if the callers leave. */

import type { CheapWork, Source } from './cheap-work.ts';

/** A call that ends within this share of its duration after another has started hardly ran beside that one. */
const SAME_WAVE_SHARE = 1 / 32;

/** One call of a request. Times are from `performance.now()`. */
export interface TimedCall {
  readonly beganAt: number;
  /** The calls in the worker when it came, counting itself. */
  readonly occupancy: number;
  /** How many of those were the broker's tests, which are not followed. */
  readonly tests: number;
  /** How many of those ended as it started. */
  leaving: number;
  /** How many of those must still end before it gets a session. */
  queued: number;
  /** When it got a session. */
  startedAt: number;
  /** The last end of a call that began earlier. A device may have made this one wait until then. */
  clearAt: number;
}

/** One reserved slot, in which an attempt makes a few calls. */
export interface Work extends Source {
  /** When it was reserved, or sent its latest call. */
  activeAt: number;
  calls: number;
  isReleased: boolean;
}

export class PendingWork {
  readonly #slots: Work[] = [];
  /** In the order of their start. */
  readonly #calls: TimedCall[] = [];

  reserve(subject: string, key: string | undefined, now: number): Work {
    const work = { subject, key, activeAt: now, calls: 0, isReleased: false };
    this.#slots.push(work);
    return work;
  }

  release(work: Work): void {
    work.isReleased = true;
    if (work.calls === 0) remove(this.#slots, work);
  }

  begin(work: Work, occupancy: number, sessions: number, now: number): TimedCall {
    const followed = this.#calls.length + 1;
    const tests = occupancy - followed;
    const queued = followed - sessions;
    const call = { beganAt: now, occupancy, tests, leaving: 0, queued, startedAt: now, clearAt: now };
    work.calls++;
    work.activeAt = now;
    this.#calls.push(call);
    return call;
  }

  end(work: Work, call: TimedCall, now: number): void {
    const calls = this.#calls;
    const sameWaveMs = SAME_WAVE_SHARE * (now - call.startedAt);
    for (let at = remove(calls, call); at < calls.length; at++) {
      const later = calls[at];
      if (later === undefined) continue;
      later.clearAt = now;
      if (later.queued-- > 0) later.startedAt = now;
      else if (now - later.startedAt < sameWaveMs) later.leaving++;
    }
    work.calls--;
    if (work.isReleased) this.release(work);
  }

  countCheap(cheap: CheapWork): number {
    if (cheap.isEmpty) return 0;
    return this.#slots.reduce((count, work) => count + (cheap.has(work) ? work.calls : 0), 0);
  }

  /** Counts the calls that have begun since `time`. A slot between two calls counts as one. */
  countSince(time: number): number {
    let count = 0;
    for (const { activeAt, calls } of this.#slots) if (activeAt >= time) count += Math.max(1, calls);
    return count;
  }
}

/** Returns the item's former index, or the length if it was absent. */
function remove<T>(items: T[], item: T): number {
  const at = items.indexOf(item);
  if (at < 0) return items.length;
  items.splice(at, 1);
  return at;
}
