/** Times the calls of requests in one token, and says how many more it may have. */

import type { TokenAdapter } from '../../../../hsm-adapters/adapter.ts';
import { CallLimit } from './call-limit.ts';
import { PendingWork, type TimedCall, type Work } from './pending-work.ts';
import { SlowRun } from './slow-run.ts';

/** A trial makes up to this many calls at once, which wait for each other in a device that needs a limit. */
const TRIAL_CALLS = 4;
const SHORT_MS = 250;
/** Enough calls for the limit to decide. */
const WARY_CALLS = 3;

/** `timeMs` is the time that the request had when it was queued. */
export interface RequestTime {
  readonly deadline: number;
  readonly timeMs: number;
}

type Token = Pick<TokenAdapter, 'inFlight' | 'capacity' | 'isGeneratingKey'>;

/** It outlasts a login, because a device that is given too much can make its worker reach the hang limit. */
export class TokenCalls {
  readonly pending = new PendingWork();
  readonly limit = new CallLimit();
  /** Of the operations that took far longer than usual. */
  readonly #slowRun = new SlowRun();
  /** When the first such operation since the last short call ended. */
  #warySince: number | undefined;
  #lastMs = 0;

  /** The duration of the last completed call. */
  get lastMs(): number {
    return this.#lastMs;
  }

  /** Records whether a completed operation took about its usual time. */
  completed(isUsual: boolean, now: number): void {
    this.#slowRun.add(!isUsual, now);
    if (!isUsual) this.#warySince ??= now;
  }

  /** True if the limit allows one more call. Stalled calls and the broker's tests do not count. */
  hasRoom(sessions: number, now: number): boolean {
    const limit = this.#limitAt(sessions, now);
    return limit === Number.POSITIVE_INFINITY || this.pending.countSince(now - this.limit.stallMs) < limit;
  }

  /**
   * A device can fill with slow calls before several have ended. So the first unusual one halves the number,
   * until a short call ends, which after a stall or a pause happens at once.
   */
  #limitAt(sessions: number, now: number): number {
    const { limit } = this;
    if (limit.isLowered || this.#warySince === undefined || limit.isSettled) return limit.value;
    return now - this.#warySince > WARY_CALLS * this.#lastMs ? limit.value : Math.ceil(sessions / 2);
  }

  /** Returns the duration of a call while requests keep the device busy with slow ones, and otherwise undefined. */
  crowdedMs(now: number): number | undefined {
    const { limit } = this;
    if (!limit.isLowered && !this.#slowRun.isLasting) return undefined;
    return limit.hasLongCalls(now) ? limit.longMs : undefined;
  }

  /** Corrects a test's duration for the queue in the device, which the limit keeps from requests. */
  withoutQueue(testMs: number, now: number): number {
    const crowdedMs = this.crowdedMs(now);
    if (crowdedMs !== undefined) return Math.min(testMs, crowdedMs);
    if (!this.limit.isLowered) return testMs;
    return Math.min(testMs, Math.max(this.limit.longMs, testMs / TRIAL_CALLS));
  }

  /**
   * Starts to time a call that the worker has just been given, and returns the function that ends it.
   * That one returns the call, unless a key generation has held it up.
   */
  begin(
    token: Token,
    work: Work,
    time: RequestTime,
  ): (isCompleted: boolean, now: number) => TimedCall | undefined {
    const { pending, limit } = this;
    const call = pending.begin(work, token.inFlight, token.capacity, performance.now());
    const cheapCalls = limit.cheap.has(work) ? 0 : pending.countCheap(limit.cheap);
    const isFull = call.occupancy >= Math.min(token.capacity, this.#limitAt(token.capacity, call.beganAt));
    const wasGenerating = token.isGeneratingKey;
    return (isCompleted, now) => {
      pending.end(work, call, now);
      if (wasGenerating || token.isGeneratingKey) return undefined;
      if (!isCompleted) return call;
      // Behind a test, nothing shows when the call got its session. This assumes the latest time.
      const rounds = call.tests > 0 ? Math.ceil(call.occupancy / token.capacity) : 1;
      this.#lastMs = now - call.startedAt;
      if (this.#lastMs < SHORT_MS) this.#warySince = undefined;
      if (limit.ignores(this.#lastMs)) return call;
      const beside = Math.min(call.occupancy, token.capacity) - Math.max(cheapCalls, call.leaving);
      const sample = {
        subject: work.subject,
        key: work.key,
        beganAt: call.beganAt,
        endedAt: now,
        occupancy: Math.max(1, beside),
        isFull,
        ms: this.#lastMs / rounds,
        ownMs: now - call.clearAt,
        timeMs: time.timeMs,
        isLate: now > time.deadline,
      };
      limit.add(sample, token.capacity);
      return call;
    };
  }
}
