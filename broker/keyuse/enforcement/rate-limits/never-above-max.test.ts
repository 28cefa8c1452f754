/** Judges a standalone broker's rate limits only by the times of the requests that they admitted. */

import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import type { Limit } from '../../../../policy/decision.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { SqliteWriter } from '../../../state/tables/writes.ts';
import { MemoryLimits } from './memory-limits.ts';
import { type LoggedUsage, UsageIndex } from './usage-index.ts';

const PER_MS = 64_000;
const state = new SqliteWriter(new StateStore(':memory:'));

interface Use {
  readonly at: number;
  readonly amount: number;
}

/** Starts a broker's counters from nothing but the audit log, as after a crash that lost the index. */
async function start(uses: readonly Use[], now: number): Promise<MemoryLimits> {
  const history = new UsageIndex(':memory:');
  async function* read(): AsyncGenerator<LoggedUsage> {
    for (const [leafIndex, { at, amount }] of uses.entries()) {
      yield { leafIndex, timeMs: at, charges: [{ counter: 'r', subject: '', amount, perMs: PER_MS }] };
    }
  }
  await history.catchUp({ origin: 'log', size: uses.length, read, firstLeafSince: () => 0 }, now);
  return new MemoryLimits({ state, history, startedMs: now });
}

/** Returns the most by which any interval that is shorter than the window exceeds what `allowed` gives for its length. */
function excess(uses: readonly Use[], allowed: (lengthMs: number) => number): number {
  let most = Number.NEGATIVE_INFINITY;
  for (const [i, first] of uses.entries()) {
    let sum = 0;
    for (const { at, amount } of uses.slice(i)) {
      if (at - first.at >= PER_MS) break;
      sum += amount;
      most = Math.max(most, sum - allowed(at - first.at));
    }
  }
  return most;
}

const step = fc.record({
  gapMs: fc.oneof(
    fc.constantFrom(0, 1, 900, 1300, PER_MS - 1300, PER_MS - 900, PER_MS - 1, PER_MS),
    fc.integer({ min: 0, max: PER_MS }),
  ),
  calls: fc.constantFrom(1, 1, 7, 300),
  bytes: fc.integer({ min: 1, max: 30 }),
  restarts: fc.constantFrom(false, false, false, true),
});

/** One use opens a span and the others come at its end. The caller returns when the first use has left the window. */
const LATE_IN_A_SPAN = [0, 900, PER_MS - 900].map((gapMs) => ({
  gapMs,
  calls: gapMs === 0 ? 1 : 300,
  bytes: 1,
  restarts: false,
}));

it.each<[string, Partial<Limit>]>([
  ['a smooth window', {}],
  ['`window: fixed`', { window: 'fixed' }],
  ['`burst`', { burst: 30 }],
  ['bytes', { unit: 'bytes' }],
])('no interval holds more than `max` with %s, also across restarts', async (_name, shape) => {
  const steps = fc.array(step, { minLength: 8, maxLength: 16 });
  await fc.assert(
    fc.asyncProperty(fc.constantFrom(40, 64, 65, 100, 250), steps, async (max, all) => {
      const limit: Limit = {
        id: 'r',
        max,
        perMs: PER_MS,
        by: 'rule',
        unit: 'calls',
        window: 'smooth',
        ...shape,
      };
      const uses: Use[] = [];
      let now = 1_700_000_000_000;
      let limits = await start(uses, now);
      for (const { gapMs, calls, bytes, restarts } of all) {
        now += gapMs;
        if (restarts) limits = await start(uses, now);
        const amount = limit.unit === 'bytes' ? bytes : 1;
        let admitted = 0;
        while (admitted < calls && (await limits.consume([{ limit, subject: '', amount }], now)).ok)
          admitted++;
        if (admitted > 0) uses.push({ at: now, amount: admitted * amount });
      }
      expect(uses).not.toEqual([]);
      expect(excess(uses, () => max)).toBeLessThanOrEqual(0);
      const { burst = max } = limit;
      expect(excess(uses, (lengthMs) => burst + (lengthMs * max) / PER_MS)).toBeLessThan(1e-6);
    }),
    { seed: 132, numRuns: 60, examples: [[100, LATE_IN_A_SPAN]] },
  );
});
