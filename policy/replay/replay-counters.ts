/** Implements in-memory limits and guards for replay, with the broker's counting algorithms so that results match. */

import { periodOf } from '../counting/calendar-period.ts';
import { burstOf, SmoothWindow } from '../counting/smooth-window.ts';
import type { DryRunOutcome, Guard, Limit, LimitCalendar } from '../decision.ts';
import { counterSubject } from '../rule/counter-subject.ts';

interface CountedRequest {
  readonly spiffeId: string;
  readonly onBehalfOf?: string | undefined;
  readonly key: string;
  readonly bytes: number;
  /** Unix milliseconds. Time never goes backwards: an earlier value is raised to the latest one seen. */
  readonly now: number;
  readonly clockDoubtMs?: number | undefined;
}

type LimitReservation =
  | { readonly ok: true; release(): void }
  | { readonly ok: false; readonly limit: Limit; readonly retryAfterMs: number | undefined };

interface Counter {
  /** Returns undefined if `amount` fits now, otherwise the milliseconds until it fits, or Infinity if it never will. */
  waitFor(amount: number, limit: Limit, now: number, clockDoubtMs?: number): number | undefined;
  /** Charges the counter and returns a function that undoes the charge. */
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

  /** Charges all of the limits, or none. */
  take(limits: readonly Limit[], request: CountedRequest): LimitReservation {
    this.#now = Math.max(this.#now, request.now);
    const now = this.#now;
    const charges: Charge[] = [];
    let refusal: { readonly limit: Limit; readonly waitMs: number } | undefined;
    for (const limit of limits) {
      const counter = this.#counter(limit, request);
      const amount = limit.unit === 'bytes' ? request.bytes : 1;
      // Limits that differ only in `max` share a counter, so include this request's earlier charges to it.
      const before = charges.reduce((sum, one) => (one.counter === counter ? sum + one.amount : sum), 0);
      const waitMs = counter.waitFor(before + amount, limit, now, request.clockDoubtMs);
      // Report the longest wait, after which every limit has capacity.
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
      release: () => {
        for (const back of undo) back();
      },
    };
  }

  /** Charges the named limits of dry-run rules, which other rules enforce, unless `charged` has the same counter. */
  observe(observed: readonly DryRunOutcome[], charged: readonly Limit[], request: CountedRequest): void {
    const counted = new Set(charged.map((limit) => this.#counter(limit, request)));
    for (const { limits } of observed) {
      if (limits.every(({ name }) => name === undefined)) continue;
      const fresh = limits.filter((limit) => !counted.has(this.#counter(limit, request)));
      if (!this.take(fresh, request).ok) continue;
      for (const limit of fresh) counted.add(this.#counter(limit, request));
    }
  }

  #counter(limit: Limit, request: CountedRequest): Counter {
    const { id, perMs } = limit;
    const subject = counterSubject(limit, request.spiffeId, request.key, request.onBehalfOf);
    const name = JSON.stringify([id, subject, perMs]);
    let counter = this.#counters.get(name);
    if (counter === undefined) {
      counter = newCounter(limit);
      this.#counters.set(name, counter);
    }
    return counter;
  }
}

function newCounter({ calendar, perMs }: Limit): Counter {
  if (calendar !== undefined) return calendarCounter(calendar);
  if (perMs === undefined) return lifetimeCounter();
  return smoothCounter(perMs);
}

/** As in the broker, a period opens only once it has certainly begun. Until then, the earlier one is charged. */
function calendarCounter(calendar: LimitCalendar): Counter {
  let open: string | undefined;
  let budget = lifetimeCounter();
  return {
    waitFor: (amount, limit, now, clockDoubtMs = 0) => {
      if (amount > limit.max) return Number.POSITIVE_INFINITY;
      const { name, startsAt, endsAt } = periodOf(calendar, now);
      if (name !== open && now >= startsAt + clockDoubtMs) {
        open = name;
        budget = lifetimeCounter();
      }
      if (open !== undefined && budget.waitFor(amount, limit, now) === undefined) return undefined;
      return (name === open ? endsAt : startsAt) + clockDoubtMs - now;
    },
    add: (amount, limit, now) => budget.add(amount, limit, now),
  };
}

function lifetimeCounter(): Counter {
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

function smoothCounter(perMs: number): Counter {
  const counter = new SmoothWindow(perMs);
  return {
    waitFor: (amount, limit, now) => counter.waitFor(amount, limit.max, burstOf(limit), now),
    add: (amount, limit, now) => {
      const consumed = counter.consume(amount, limit.max, burstOf(limit), now);
      return () => counter.refund(consumed);
    },
  };
}

type GuardReservation =
  | { readonly ok: true; release(): void }
  | { readonly ok: false; readonly guard: Guard; readonly message: string };

export class ReplayGuards {
  readonly #maxValues: number;
  readonly #highest = new Map<string, bigint>();
  readonly #seen = new Map<string, Set<string>>();
  #values = 0;

  /** @param maxValues the total number of `unique` values to remember; further values are dropped */
  constructor(maxValues: number = Number.POSITIVE_INFINITY) {
    this.#maxValues = maxValues;
  }

  /** True if the history is full, so a `unique` guard may have missed a duplicate. */
  get isFull(): boolean {
    return this.#values >= this.#maxValues;
  }

  /** Reserves the values of all guards, or of none. */
  reserve(guards: readonly Guard[], key: string): GuardReservation {
    for (const guard of guards) {
      const name = historyOf(guard, key);
      if (guard.kind === 'monotonic') {
        const highest = this.#highest.get(name);
        if (typeof guard.value !== 'bigint' || (highest !== undefined && guard.value <= highest)) {
          return {
            ok: false,
            guard,
            message: `${guard.value} is not above ${highest ?? 'the minimum integer'}`,
          };
        }
      } else if (this.#seen.get(name)?.has(String(guard.value)) === true) {
        return { ok: false, guard, message: 'the value was used before' };
      }
    }
    const undo = guards.map((guard) => this.#record(guard, historyOf(guard, key)));
    return {
      ok: true,
      release: () => {
        for (const back of undo) back();
      },
    };
  }

  #record(guard: Guard, name: string): () => void {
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
