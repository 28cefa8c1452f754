import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { SmoothWindow } from './smooth-window.ts';

/** A batch of simultaneous uses, and the delay since the previous batch. */
interface Arrival {
  readonly gapMs: number;
  readonly uses: number;
  readonly amount: number;
}

/** Finds the highest total in any interval of `perMs` by brute force. */
function mostInAnInterval(log: readonly { at: number; amount: number }[], perMs: number): number {
  let most = 0;
  for (const first of log) {
    let sum = 0;
    // The interval is half-open: a use exactly `perMs` later belongs to the next one.
    for (const { at, amount } of log) if (at >= first.at && at - first.at < perMs) sum += amount;
    most = Math.max(most, sum);
  }
  return most;
}

function admitted(perMs: number, arrivals: readonly Arrival[], max: number) {
  const window = new SmoothWindow(perMs);
  const log: { at: number; amount: number }[] = [];
  let now = 1_700_000_000_000.25;
  for (const { gapMs, uses, amount } of arrivals) {
    now += gapMs;
    let sum = 0;
    for (let use = 0; use < uses && window.waitFor(amount, max, undefined, now) === undefined; use++) {
      window.consume(amount, max, undefined, now);
      sum += amount;
    }
    if (sum > 0) log.push({ at: now, amount: sum });
  }
  return log;
}

/** Generates edge-case gaps (within a span, one span, just under the window, the window) and arbitrary ones. */
const gap = (perMs: number) =>
  fc.oneof(
    fc.constantFrom(0, 1 / 64, 1 / 33, 1 / 32, 1 / 31, 0.5, 31 / 32, 32 / 33, 1).map((part) => part * perMs),
    fc.double({ min: 0, max: 1, noNaN: true }).map((less) => perMs - Math.min(less, perMs)),
    fc.double({ min: 0, max: 1, noNaN: true }).map((part) => part * perMs),
    fc.double({ min: 0, max: 3, noNaN: true }),
  );

const traffic = fc
  .record({ max: fc.integer({ min: 1, max: 3000 }), perMs: fc.integer({ min: 1, max: 1000 }) })
  .chain(({ max, perMs }) =>
    fc.record({
      max: fc.constant(max),
      perMs: fc.constant(perMs),
      arrivals: fc.array(
        fc.record({
          gapMs: gap(perMs),
          uses: fc.oneof(fc.constantFrom(1, max), fc.integer({ min: 1, max })),
          amount: fc.constantFrom(1, 1, 1, 0, 2, Math.ceil(max / 3)),
        }),
        { minLength: 10, maxLength: 60, size: 'max' },
      ),
    }),
  );

describe('the SmoothWindow sliding-window rate limiter', () => {
  it('admits at most max in any window-length interval', async () => {
    await fc.assert(
      fc.property(traffic, ({ max, perMs, arrivals }) => {
        const most = mostInAnInterval(admitted(perMs, arrivals, max), perMs);
        expect(most).toBeLessThanOrEqual(max);
      }),
      { seed: 132, numRuns: 500 },
    );
  });

  it('stays within max under worst-case traffic', () => {
    // One use opens a span and all the others arrive at its end. The caller then takes all capacity as it frees up.
    const worst = [0, 14, 986, 1, 12, 1].map((gapMs, i) => ({ gapMs, uses: i === 0 ? 1 : 1000, amount: 1 }));
    const most = mostInAnInterval(admitted(1000, worst, 1000), 1000);
    expect(most).toBe(1000);
  });

  /** Returns how many of the requests of ten windows are refused, if `count` arrive evenly in each. */
  function refusedOfSteady(max: number, count: number): number {
    const perMs = 60_000;
    const window = new SmoothWindow(perMs);
    let refused = 0;
    for (let i = 0; i < 10 * count; i++) {
      const now = 1_700_000_000_000 + Math.ceil((i * perMs) / count);
      if (window.waitFor(1, max, undefined, now) === undefined) window.consume(1, max, undefined, now);
      else refused++;
    }
    return refused;
  }

  it.each([10, 64])('refuses nothing if requests arrive evenly at exactly a small limit of %d', (max) => {
    expect(refusedOfSteady(max, max)).toBe(0);
  });

  it.each([65, 100, 500, 1000, 10_000])('gives a steady caller at least 98%% of a limit of %d', (max) => {
    expect(refusedOfSteady(max, Math.floor(0.98 * max))).toBe(0);
    expect(refusedOfSteady(max, max)).toBeLessThanOrEqual(0.02 * 10 * max);
  });

  it('never admits more than max at once', () => {
    expect(admitted(1000, [{ gapMs: 0, uses: 2000, amount: 1 }], 1000)[0]?.amount).toBe(1000);
    // The same applies after a span has only partly expired.
    const later = [0, 30, 975].map((gapMs) => ({ gapMs, uses: 2000, amount: 1 }));
    expect(admitted(1000, later, 1000).map(({ amount }) => amount)).toEqual([1000, 1000]);
    expect(admitted(1000, [{ gapMs: 0, uses: 1, amount: 0 }, ...later], 1000)).toHaveLength(2);
  });

  it('reports the retry delay to the millisecond', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 200 }),
        fc.integer({ min: 2, max: 1000 }),
        fc.option(fc.integer({ min: 1, max: 100 }), { nil: undefined }),
        fc.array(
          fc.record({
            gapMs: fc.oneof(fc.constant(0), fc.double({ min: 0, max: 50, noNaN: true })),
            amount: fc.integer({ min: 1, max: 9 }),
          }),
          {
            minLength: 20,
            maxLength: 200,
            size: 'max',
          },
        ),
        (max, perMs, burst, arrivals) => {
          const window = new SmoothWindow(perMs);
          let now = 1_700_000_000_000;
          for (const { gapMs, amount } of arrivals) {
            now += gapMs;
            const wait = window.waitFor(amount, max, burst, now);
            if (wait === undefined) window.consume(amount, max, burst, now);
            else if (wait === Number.POSITIVE_INFINITY)
              expect(amount > max || amount > (burst ?? max)).toBe(true);
            else {
              expect(wait).toBeGreaterThan(0);
              if (wait > 1) expect(window.waitFor(amount, max, burst, now + wait - 1.001)).toBeDefined();
              expect(window.waitFor(amount, max, burst, now + wait)).toBeUndefined();
              // Keep time monotonic.
              now += wait;
            }
          }
        },
      ),
      { numRuns: 300 },
    );
  });

  it('admits at most `burst` at once, and refills evenly', () => {
    const window = new SmoothWindow(60_000);
    const start = 1_700_000_000_000;
    const burst = Array.from({ length: 50 }, () => ({ gapMs: 0, amount: 1 }));
    const take = (now: number): boolean => {
      if (window.waitFor(1, 60, 10, now) !== undefined) return false;
      window.consume(1, 60, 10, now);
      return true;
    };
    expect(burst.filter(() => take(start))).toHaveLength(10);
    expect(window.waitFor(1, 60, 10, start)).toBe(1000);
    expect(burst.filter(() => take(start + 3000))).toHaveLength(3);
  });

  it('does not refill the burst for a released use that the bucket has already drained', () => {
    const window = new SmoothWindow(60_000);
    const early = window.consume(1, 60, 2, 10_000);
    window.consume(2, 60, 2, 20_000);
    window.refund(early);
    expect(window.waitFor(1, 60, 2, 20_000)).toBe(1000);
    window.refund(window.consume(1, 60, 2, 21_000));
    expect(window.waitFor(1, 60, 2, 21_000)).toBeUndefined();
  });

  it('uses only 64 time buckets per window, even for 200,000 requests', () => {
    const window = new SmoothWindow(30 * 86_400_000);
    const start = 1_700_000_000_000;
    const spans = new Set<object>();
    for (let i = 0; i < 200_000; i++)
      spans.add(window.consume(1, 1_000_000, undefined, start + i * 60_000).span);
    // 64 spans for each window of 30 days.
    expect(spans.size).toBe(Math.ceil((64 * 200_000) / (30 * 24 * 60)));
    expect(window.isIdle(start + 200_000 * 60_000)).toBe(false);
    expect(window.isIdle(start + 200_000 * 60_000 + 31 * 86_400_000)).toBe(true);
  });

  it('refunding a request frees capacity only if that request is still inside the window', () => {
    const window = new SmoothWindow(1000);
    const first = window.consume(1, 1, undefined, 10_000);
    window.refund(first);
    expect(window.waitFor(1, 1, undefined, 10_000)).toBeUndefined();
    const second = window.consume(1, 1, undefined, 10_000);
    expect(window.waitFor(1, 1, undefined, 11_000)).toBeUndefined();
    window.consume(1, 1, undefined, 11_000);
    window.refund(second);
    expect(window.waitFor(1, 1, undefined, 11_500)).toBe(500);
  });

  it('counts previously saved usage against the limit for at most one window, even if its timestamp is in the future', () => {
    const now = 1_700_000_000_000;
    const window = new SmoothWindow(
      1000,
      [
        { startMs: now - 600, lastMs: now - 500, amount: 3 },
        { startMs: now + 86_400_000, lastMs: now + 86_400_000, amount: 2 },
      ],
      now,
    );
    expect(window.waitFor(1, 5, undefined, now)).toBe(500);
    expect(window.waitFor(5, 5, undefined, now)).toBe(1000);
  });
});
