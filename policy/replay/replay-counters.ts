/**
 * Limits and guards for replays: no store, no clock, one request after the other. One subject of one limit is counted by
 * what the broker counts it by, so that the same requests get the same answers.
 */

import { FixedWindowCounter } from '../counting/fixed-window.ts';
import { burstOf, SmoothWindow } from '../counting/smooth-window.ts';
import type { Guard, Limit } from '../decision.ts';
import { counterSubject } from '../rule/counter-subject.ts';

/** What of a request limits look at. */
interface CountedRequest {
  readonly spiffeId: string;
  /** SPIFFE ID of whom it acts for. */
  readonly onBehalfOf?: string | undefined;
  readonly key: string;
  readonly bytes: number;
  /** Milliseconds of the Unix epoch. A time before that of an earlier request is taken for that one's. */
  readonly now: number;
}

type Taken =
  | { readonly ok: true; giveBack(): void }
  | { readonly ok: false; readonly limit: Limit; readonly retryAfterMs: number | undefined };

/** One subject of one limit. */
interface Counter {
  /** Undefined: there is room. Otherwise milliseconds until there is; Infinity: never. */
  waitFor(amount: number, limit: Limit, now: number): number | undefined;
  /** Returns what gives it back. */
  add(amount: number, limit: Limit, now: number): () => void;
}

interface Charge {
  readonly limit: Limit;
  readonly counter: Counter;
  readonly amount: number;
}

export class ReplayLimits {
  readonly #counters = new Map<string, Counter>();
  #now = Number.NEGATIVE_INFINITY;

  /** Takes from all of the limits, or from none. */
  take(limits: readonly Limit[], request: CountedRequest): Taken {
    this.#now = Math.max(this.#now, request.now);
    const now = this.#now;
    const charges: Charge[] = [];
    let refusal: { readonly limit: Limit; readonly waitMs: number } | undefined;
    for (const limit of limits) {
      const counter = this.#counter(limit, request);
      const amount = limit.unit === 'bytes' ? request.bytes : 1;
      // Limits that differ in `max` alone share a counter: what this request takes from it counts as well.
      const before = charges.reduce((sum, one) => (one.counter === counter ? sum + one.amount : sum), 0);
      const waitMs = counter.waitFor(before + amount, limit, now);
      // The longest of all: who waits for it is admitted by every limit.
      if (waitMs !== undefined && (refusal === undefined || waitMs > refusal.waitMs))
        refusal = { limit, waitMs };
      charges.push({ limit, counter, amount });
    }
    if (refusal !== undefined) {
      const { limit, waitMs } = refusal;
      return { ok: false, limit, retryAfterMs: waitMs === Number.POSITIVE_INFINITY ? undefined : waitMs };
    }
    const undo = charges.map(({ limit, counter, amount }) => counter.add(amount, limit, now));
    return {
      ok: true,
      giveBack: () => {
        for (const back of undo) back();
      },
    };
  }

  #counter(limit: Limit, request: CountedRequest): Counter {
    const { id, window, perMs } = limit;
    const subject = counterSubject(limit, request.spiffeId, request.key, request.onBehalfOf);
    // What is for life has no window, and the broker keeps one count of it.
    const name = JSON.stringify([id, subject, ...(perMs === undefined ? [] : [window, perMs])]);
    let counter = this.#counters.get(name);
    if (counter === undefined) {
      counter = perMs === undefined ? forLife() : window === 'fixed' ? fixed(perMs) : smooth(perMs);
      this.#counters.set(name, counter);
    }
    return counter;
  }
}

function forLife(): Counter {
  let used = 0;
  return {
    waitFor: (amount, { max }) => (used + amount <= max ? undefined : Number.POSITIVE_INFINITY),
    add: (amount) => {
      used += amount;
      return () => {
        used -= amount;
      };
    },
  };
}

function fixed(perMs: number): Counter {
  const counter = new FixedWindowCounter(perMs);
  return {
    waitFor: (amount, { max }, now) => counter.waitFor(amount, max, now),
    add: (amount, _limit, now) => {
      const window = counter.windowAt(now);
      window.consumed += amount;
      return () => {
        window.consumed -= amount;
      };
    },
  };
}

function smooth(perMs: number): Counter {
  const counter = new SmoothWindow(perMs);
  return {
    waitFor: (amount, limit, now) => counter.waitFor(amount, limit.max, burstOf(limit), now),
    add: (amount, limit, now) => {
      const consumed = counter.consume(amount, limit.max, burstOf(limit), now);
      return () => counter.giveBack(consumed);
    },
  };
}

type Reserved =
  | { readonly ok: true; release(): void }
  | { readonly ok: false; readonly guard: Guard; readonly message: string };

/** Values that guards have seen, by guard and key. */
export class ReplayGuards {
  readonly #maxValues: number;
  readonly #highest = new Map<string, bigint>();
  readonly #seen = new Map<string, Set<string>>();
  #values = 0;

  /** @param maxValues of all `unique` guards together; beyond, `isFull` and nothing more is remembered */
  constructor(maxValues: number = Number.POSITIVE_INFINITY) {
    this.#maxValues = maxValues;
  }

  /** Values were forgotten: a `unique` guard may have let a repeat pass. */
  get isFull(): boolean {
    return this.#values >= this.#maxValues;
  }

  /** Reserves for all of the guards, or for none. */
  reserve(guards: readonly Guard[], key: string): Reserved {
    for (const guard of guards) {
      const name = historyOf(guard, key);
      if (guard.kind === 'monotonic') {
        const highest = this.#highest.get(name);
        if (typeof guard.value !== 'bigint' || (highest !== undefined && guard.value <= highest)) {
          return {
            ok: false,
            guard,
            message: `${guard.value} is not above ${highest ?? 'what an integer is'}`,
          };
        }
      } else if (this.#seen.get(name)?.has(String(guard.value)) === true) {
        return { ok: false, guard, message: 'the value was used before' };
      }
    }
    const undo = guards.map((guard) => this.#note(guard, historyOf(guard, key)));
    return {
      ok: true,
      release: () => {
        for (const back of undo) back();
      },
    };
  }

  #note(guard: Guard, name: string): () => void {
    if (guard.kind === 'monotonic') {
      const before = this.#highest.get(name);
      this.#highest.set(name, BigInt(guard.value));
      return () => (before === undefined ? this.#highest.delete(name) : this.#highest.set(name, before));
    }
    let seen = this.#seen.get(name);
    if (seen === undefined) {
      seen = new Set();
      this.#seen.set(name, seen);
    }
    const value = String(guard.value);
    if (this.isFull) return () => undefined;
    seen.add(value);
    this.#values++;
    return () => {
      seen.delete(value);
      this.#values--;
    };
  }
}

function historyOf(guard: Guard, key: string): string {
  return JSON.stringify([guard.id, key]);
}
