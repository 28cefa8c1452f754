// @module-tag heavy

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { chargesFor } from '../../../broker/keyuse/enforcement/rate-limits/charges.ts';
import { MemoryLimits } from '../../../broker/keyuse/enforcement/rate-limits/memory-limits.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import type { Limit } from '../../../policy/decision.ts';
import { ReplayLimits } from '../../../policy/replay/replay-counters.ts';

/** A window short enough that traces reach and cross its boundaries. */
const PER_MS = 1000;
const SCOPES = ['workload', 'key', 'workload-and-key', 'trust-domain', 'rule'] as const;

const limit: fc.Arbitrary<Limit> = fc
  .record({
    id: fc.constantFrom('r/calls', 'r/bytes'),
    max: fc.oneof(fc.integer({ min: 1, max: 6 }), fc.integer({ min: 60, max: 200 })),
    perMs: fc.constantFrom(PER_MS, PER_MS, 320, undefined),
    by: fc.constantFrom(...SCOPES),
    unit: fc.constantFrom('calls' as const, 'bytes' as const),
    window: fc.constantFrom('smooth' as const, 'smooth' as const, 'fixed' as const),
    burst: fc.option(fc.integer({ min: 1, max: 100 }), { nil: undefined }),
  })
  .map(({ burst, ...rest }) => ({ ...rest, ...(burst === undefined ? {} : { burst }) }));

const request = fc.record({
  afterMs: fc.oneof(fc.nat(40), fc.constantFrom(0, 1, 31, 32, PER_MS - 1, PER_MS, PER_MS + 1)),
  spiffeId: fc.constantFrom('spiffe://example.org/a', 'spiffe://example.org/b', 'spiffe://other.org/a'),
  key: fc.constantFrom('k', 'l'),
  bytes: fc.nat(80),
  /** The request never reached the token, so its reservation is released. */
  isGivenBack: fc.integer({ min: 0, max: 5 }).map((n) => n === 0),
});

const forLife = (max: number, unit: Limit['unit']): Limit => ({
  id: 'r/calls',
  max,
  perMs: undefined,
  by: 'workload',
  unit,
  window: 'fixed',
});

test("the policy simulator and the broker's rate limiter allow the same requests and give the same retry delays", async () => {
  await fc.assert(
    fc.property(
      fc.array(limit, { minLength: 1, maxLength: 3 }),
      fc.array(request, { minLength: 1, maxLength: 120 }),
      async (limits, requests) => {
        const store = new StateStore(':memory:');
        const state = new SqliteWriter(store);
        const broker = new MemoryLimits({ state, startedMs: 0 });
        const simulation = new ReplayLimits();
        let now = 1_000_000;
        for (const { afterMs, isGivenBack, ...asked } of requests) {
          now += afterMs;
          const consumed = await broker.consume(chargesFor(limits, asked), now);
          const taken = simulation.take(limits, { ...asked, now });
          const verdict = ({ ok, ...rest }: typeof consumed | typeof taken): unknown =>
            ok || !('limit' in rest) ? ok : [rest.limit, rest.retryAfterMs];
          expect(verdict(taken)).toEqual(verdict(consumed));
          if (!isGivenBack || !consumed.ok || !taken.ok) continue;
          await state.write(consumed.returns);
          consumed.release();
          taken.release();
        }
        store.close();
      },
    ),
    {
      numRuns: 150,
      examples: [
        [
          [1, 60].map((max) => ({
            id: 'r/calls',
            max,
            perMs: PER_MS,
            by: 'workload' as const,
            unit: 'calls' as const,
            window: 'fixed' as const,
          })),
          [{ afterMs: 0, spiffeId: 'spiffe://example.org/a', key: 'k', bytes: 0, isGivenBack: false }],
        ],
        // Two budgets that share a counter, then a window opened by a request that a budget refused.
        [
          [forLife(60, 'calls'), { ...forLife(1, 'calls'), window: 'smooth' }],
          [{ afterMs: 0, spiffeId: 'spiffe://example.org/a', key: 'k', bytes: 0, isGivenBack: true }],
        ],
        [
          [forLife(60, 'bytes'), { ...forLife(1, 'calls'), perMs: PER_MS }],
          [
            [0, 61],
            [32, 0],
            [0, 0],
          ].map(([afterMs = 0, bytes = 0]) => ({
            afterMs,
            spiffeId: 'spiffe://example.org/a',
            key: 'k',
            bytes,
            isGivenBack: false,
          })),
        ],
      ],
    },
  );
});
