/** Fixed windows counted by rate-limiter-flexible, over windows that the caller holds. */

import RateLimiterRes from 'rate-limiter-flexible/lib/RateLimiterRes.js';
import RateLimiterStoreAbstract from 'rate-limiter-flexible/lib/RateLimiterStoreAbstract.js';
import type { FixedWindow } from '../../../../policy/counting/fixed-window.ts';

/** What a call hands through the limiter to its store. */
interface Moment {
  readonly window: FixedWindow;
}

/**
 * Fixed windows from first use, by rate-limiter-flexible, over a store of ours.
 *
 * The package's memory store does not do: it follows the wall clock, so that a jump resets its windows, and ends them
 * by timers, which end windows of more than 24.8 days at once. Here the window is found by the caller, by the time
 * that it was given, and the limiter counts in it. The count is changed before `consume` returns; only the answer
 * comes as a promise.
 */
export class FixedWindowLimiter extends RateLimiterStoreAbstract {
  constructor(max: number, perMs: number) {
    super({ points: max, duration: perMs / 1000, keyPrefix: '' });
  }

  // Called by the base class.
  protected _upsert(
    _key: string,
    points: number,
    _ms: number,
    _force: boolean,
    moment: Moment,
  ): Promise<FixedWindow> {
    moment.window.consumed += points;
    // As it is now: when the base class looks, another limit over the same window may have counted as well.
    return Promise.resolve({ ...moment.window });
  }

  // Called by the base class.
  protected _getRateLimiterRes(_key: string, changed: number, window: FixedWindow): RateLimiterRes {
    const remaining = Math.max(0, this.points - window.consumed);
    return new RateLimiterRes(remaining, 0, window.consumed, window.consumed === changed);
  }

  consumeFrom(window: FixedWindow, amount: number): Promise<RateLimiterRes> {
    return this.consume('', amount, { window } satisfies Moment);
  }

  giveBackTo(window: FixedWindow, amount: number): Promise<RateLimiterRes> {
    return this.reward('', amount, { window } satisfies Moment);
  }
}
