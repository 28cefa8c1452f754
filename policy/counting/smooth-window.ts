/** Implements sliding-window rate limits in bounded memory. */

import type { Limit } from '../decision.ts';

/** The usage in one interval. Times are whole milliseconds, and both ends are inclusive. */
export interface UsageSpan {
  readonly startMs: number;
  readonly lastMs: number;
  readonly amount: number;
}

interface Span {
  startMs: number;
  lastMs: number;
  amount: number;
}

/** A reservation. It can be released until its span expires. */
interface Consumed {
  readonly span: UsageSpan;
  readonly amount: number;
  /** The value of the bucket's total drainage at the time. */
  readonly drained: number;
}

/** Returns the bucket size, or undefined if `burst` is unset or restricts no more than `max` does. */
export function burstOf({ max, burst }: Pick<Limit, 'max' | 'burst'>): number | undefined {
  return burst !== undefined && burst < max ? burst : undefined;
}

/** Limits with a `max` up to this value are exact: each use keeps its own timestamp. */
export const EXACT_UP_TO = 64;
const SPANS_PER_WINDOW = 64;
// The bucket level is a floating-point sum, so ignore an excess below one billionth of a use.
const ROUNDING = 1e-9;

/**
 * A sliding-window counter. No interval of length `perMs` admits more than `max`.
 *
 * Uses are grouped into spans that are at most `perMs`/64 long. A span counts in full until its last use is `perMs`
 * old, so the total includes every use in the last `perMs`. A steady caller loses at most a span of each window.
 *
 * With `burst`, the use must also fit a leaky bucket of that size, which drains at `max` per `perMs`.
 *
 * Times are whole milliseconds. A use is stamped with the time rounded up and checked against the time rounded down, so
 * rounding can only deny.
 */
export class SmoothWindow {
  readonly #perMs: number;
  readonly #spans: Span[] = [];
  #total = 0;
  /** The bucket's level at `#levelAtMs`. Undefined if some uses went past the bucket, as those before a restart did. */
  #level: number | undefined;
  #levelAtMs = 0;
  #drained = 0;

  constructor(perMs: number, history: readonly UsageSpan[] = [], nowMs = 0) {
    this.#perMs = perMs;
    for (const { startMs, lastMs, amount } of history) {
      // Clamp future timestamps from before a restart to now, so that no use counts for longer than `perMs`.
      this.#spans.push({ startMs: Math.min(startMs, nowMs), lastMs: Math.min(lastMs, nowMs), amount });
      this.#total += amount;
    }
    this.#spans.sort((a, b) => a.lastMs - b.lastMs);
  }

  /** Returns a copy that also has the uses of `others`, which must be as long. */
  with(others: readonly SmoothWindow[], nowMs: number): SmoothWindow {
    const spans = [this, ...others].flatMap((window) => window.#spans);
    return new SmoothWindow(this.#perMs, spans, Math.ceil(nowMs));
  }

  /** Returns undefined if `amount` fits now, otherwise the milliseconds until it fits, or Infinity if it never will. */
  waitFor(amount: number, max: number, burst: number | undefined, nowMs: number): number | undefined {
    if (amount > max || (burst !== undefined && amount > burst)) return Number.POSITIVE_INFINITY;
    const at = Math.floor(nowMs);
    this.#expire(at);
    const readyMs = Math.max(
      this.#windowReadyMs(amount, max),
      this.#bucketReadyMs(amount, max, burst, nowMs),
    );
    return readyMs <= at ? undefined : Math.ceil(readyMs - nowMs);
  }

  /** Call only after `waitFor` returned undefined. */
  consume(amount: number, max: number, burst: number | undefined, nowMs: number): Consumed {
    const stamp = Math.ceil(nowMs);
    const widthMs = max <= EXACT_UP_TO ? 1 : Math.max(1, Math.floor(this.#perMs / SPANS_PER_WINDOW));
    let span = this.#spans.at(-1);
    // Store nothing for a zero amount, so that such calls cannot grow the list.
    if (amount === 0) return { span: { startMs: stamp, lastMs: stamp, amount }, amount, drained: 0 };
    this.#level = burst === undefined ? undefined : this.#drain(max, burst, nowMs) + amount;
    if (span !== undefined && stamp - span.startMs < widthMs) {
      span.lastMs = Math.max(span.lastMs, stamp);
      span.amount += amount;
    } else {
      span = { startMs: stamp, lastMs: stamp, amount };
      this.#spans.push(span);
    }
    this.#total += amount;
    return { span, amount, drained: this.#drained };
  }

  refund({ span, amount, drained }: Consumed): void {
    const index = this.#spans.indexOf(span as Span);
    // The span has expired, and releasing it must not reduce the current count.
    if (index === -1) return;
    const own = this.#spans[index]!;
    own.amount -= amount;
    this.#total -= amount;
    if (own.amount === 0) this.#spans.splice(index, 1);
    // The part that has drained since then has already made room for other uses.
    const undrained = Math.max(0, amount - (this.#drained - drained));
    if (this.#level !== undefined) this.#level = Math.max(0, this.#level - undrained);
  }

  /** True if the counter is equivalent to a new one. */
  isIdle(nowMs: number): boolean {
    this.#expire(Math.floor(nowMs));
    // The bucket is never larger than `max`, so it drains within `perMs`.
    return this.#spans.length === 0 && nowMs - this.#levelAtMs >= this.#perMs;
  }

  #expire(at: number): void {
    while (this.#spans.length > 0 && this.#spans[0]!.lastMs <= at - this.#perMs) {
      this.#total -= this.#spans.shift()!.amount;
    }
  }

  #windowReadyMs(amount: number, max: number): number {
    let readyMs = 0;
    let left = this.#total;
    for (const span of this.#spans) {
      if (left + amount <= max) break;
      readyMs = Math.max(readyMs, span.lastMs + this.#perMs);
      left -= span.amount;
    }
    return readyMs;
  }

  #bucketReadyMs(amount: number, max: number, burst: number | undefined, nowMs: number): number {
    if (burst === undefined) return 0;
    const excess = this.#drain(max, burst, nowMs) + amount - burst;
    return excess <= ROUNDING ? 0 : nowMs + Math.max(1, Math.ceil((excess * this.#perMs) / max));
  }

  /** Returns the bucket's level. */
  #drain(max: number, burst: number, nowMs: number): number {
    const level = this.#level ?? this.#refill(max, burst, nowMs);
    const drained = ((nowMs - this.#levelAtMs) * max) / this.#perMs;
    this.#drained += Math.min(level, drained);
    this.#level = Math.max(0, level - drained);
    this.#levelAtMs = nowMs;
    return this.#level;
  }

  /** Returns the highest level that the spans can have left, and sets `#levelAtMs` to its time. */
  #refill(max: number, burst: number, nowMs: number): number {
    let level = 0;
    this.#levelAtMs = 0;
    for (const { lastMs, amount } of this.#spans) {
      const atMs = Math.min(lastMs, nowMs);
      const left = Math.max(0, level - ((atMs - this.#levelAtMs) * max) / this.#perMs);
      level = Math.min(burst, left + amount);
      this.#levelAtMs = atMs;
    }
    return level;
  }
}
