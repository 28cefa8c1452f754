// @module-tag heavy

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { Limit } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { BudgetRows } from '../../../state/tables/budget-rows.ts';
import { SqliteWriter } from '../../../state/tables/writes.ts';
import { BrokerClock } from '../clock.ts';
import type { Charge } from './charges.ts';
import { type Admission, MemoryLimits, type MemoryLimitsOptions } from './memory-limits.ts';

const START = Date.parse('2026-03-01T12:00:00.000Z');
const DAY = 86_400_000;

function limit(max: number, perMs: number | undefined, rest: Partial<Limit> = {}): Limit {
  return {
    id: `rule ${perMs ?? 'life'} ${rest.window ?? 'smooth'}`,
    max,
    perMs,
    by: 'workload',
    unit: 'calls',
    window: 'smooth',
    ...rest,
  };
}

let state: SqliteWriter;
function make(options: Partial<MemoryLimitsOptions> = {}): MemoryLimits {
  state = new SqliteWriter(new StateStore(':memory:'));
  return new MemoryLimits({ state, startedMs: START, ...options });
}
async function giveBack(admission: Admission): Promise<void> {
  if (!admission.ok) throw new Error('refused');
  await state.write(admission.returns);
  admission.release();
}

const charge = (of: Limit, subject = 'a', amount = 1): Charge => ({ limit: of, subject, amount });

async function count(
  limits: MemoryLimits,
  charges: readonly Charge[],
  times: number,
  now: number,
): Promise<number> {
  let admitted = 0;
  for (let i = 0; i < times; i++) if ((await limits.consume(charges, now)).ok) admitted++;
  return admitted;
}

describe('MemoryLimits', () => {
  it('stores nothing for a request without limits', () => {
    const limits = make();
    expect(limits.consume([], START)).toMatchObject({ ok: true });
    expect(limits.size).toBe(0);
  });

  it('checks rate limits synchronously, and lifetime budgets asynchronously', () => {
    const limits = make();
    expect(limits.consume([charge(limit(1, 1000))], START)).toMatchObject({ ok: true });
    expect(limits.consume([charge(limit(1, undefined))], START)).toBeInstanceOf(Promise);
    expect(limits.consume([charge(limit(1, 1000, { window: 'fixed' }))], START)).toMatchObject({ ok: true });
  });

  it('counts each subject separately', async () => {
    const limits = make();
    const two = limit(2, 1000);
    expect(await count(limits, [charge(two, 'a')], 5, START)).toBe(2);
    expect(await count(limits, [charge(two, 'b')], 5, START)).toBe(2);
  });

  it('charges several limits atomically', async () => {
    const limits = make();
    const perSecond = limit(3, 1000);
    const perDay = limit(2, DAY, { window: 'fixed' });
    const ever = limit(1, undefined);
    const all = [charge(perSecond), charge(perDay), charge(ever)];
    expect(await count(limits, all, 5, START)).toBe(1);
    // The four refusals consumed nothing.
    expect(await count(limits, [charge(perDay)], 5, START)).toBe(1);
    expect(await count(limits, [charge(perSecond)], 5, START)).toBe(2);
  });

  it('does not overrun a fixed window under concurrent requests', async () => {
    const limits = make();
    const one = limit(1, 1000, { window: 'fixed' });
    const answers = await Promise.all([1, 2, 3].map(() => limits.consume([charge(one)], START)));
    expect(answers.map(({ ok }) => ok)).toEqual([true, false, false]);
  });

  it('reports the limit with the longest wait, and when all limits will allow a retry', async () => {
    const limits = make();
    const second = limit(1, 1000);
    const minute = limit(1, 60_000, { window: 'fixed' });
    const charges = [charge(minute), charge(second)];
    await limits.consume(charges, START);
    const refused = await limits.consume(charges, START + 100);
    expect(refused).toMatchObject({ ok: false, limit: minute, retryAfterMs: 59_900 });
    expect(await limits.consume(charges, START + 59_999)).toMatchObject({ ok: false });
    expect(await limits.consume(charges, START + 60_000)).toMatchObject({ ok: true });
  });

  it('gives no retry time for an exhausted budget or an amount above the limit', async () => {
    const limits = make();
    const ever = limit(10, undefined);
    expect(await count(limits, [charge(ever)], 20, START)).toBe(10);
    const later = START + 1000 * DAY;
    expect(await limits.consume([charge(ever)], later)).toEqual({
      ok: false,
      limit: ever,
      retryAfterMs: undefined,
    });
    const bytes = limit(1000, 1000, { unit: 'bytes' });
    expect(await limits.consume([charge(bytes, 'a', 1001)], later)).toMatchObject({
      retryAfterMs: undefined,
    });
    expect(await limits.consume([charge(bytes, 'a', 1000)], later)).toMatchObject({ ok: true });
    expect(await limits.consume([charge(bytes, 'a', 0)], later)).toMatchObject({ ok: true });
  });

  it.each([
    ['smooth', limit(2, 1000)],
    ['fixed', limit(2, 1000, { window: 'fixed' })],
  ])('refunds a request only once if it is released twice (%s window)', async (_, two) => {
    const limits = make();
    const first = await limits.consume([charge(two)], START);
    expect((await limits.consume([charge(two)], START)).ok).toBe(true);
    await giveBack(first);
    await giveBack(first);
    expect(await count(limits, [charge(two)], 3, START)).toBe(1);
  });

  it('does not add quota to the current fixed window when a request from an earlier window is refunded', async () => {
    const life = make();
    const window = [charge(limit(1, 1000, { window: 'fixed' }))];
    const old = await life.consume(window, START);
    expect((await life.consume(window, START + 1000)).ok).toBe(true);
    await giveBack(old);
    expect((await life.consume(window, START + 1000)).ok).toBe(false);
  });

  it("keeps the usage counted so far when a limit's `max` is changed", async () => {
    const limits = make();
    for (const window of ['smooth', 'fixed'] as const) {
      expect(await count(limits, [charge(limit(5, DAY, { window }))], 9, START)).toBe(5);
      expect(await count(limits, [charge(limit(7, DAY, { window }))], 9, START)).toBe(2);
      expect(await count(limits, [charge(limit(3, DAY, { window }))], 9, START)).toBe(0);
    }
  });

  it('counts a request twice if it lists the same rate limit twice', async () => {
    const limits = make();
    const three = limit(3, 1000);
    expect(await count(limits, [charge(three), charge(three)], 5, START)).toBe(1);
  });

  it.each(['smooth', 'fixed'] as const)('supports %s windows longer than 24.8 days', async (window) => {
    const limits = make();
    const month = [charge(limit(2, 30 * DAY, { window }))];
    expect(await count(limits, month, 5, START)).toBe(2);
    expect(await count(limits, month, 5, START + 29 * DAY)).toBe(0);
    expect(await count(limits, month, 5, START + 30 * DAY)).toBe(2);
  });

  it('does not reset when time goes backwards, and rejects invalid numbers', async () => {
    const limits = make();
    const one = [charge(limit(1, 1000))];
    const fixed = [charge(limit(1, 1000, { window: 'fixed' }))];
    for (const charges of [one, fixed]) {
      expect((await limits.consume(charges, START + 5000)).ok).toBe(true);
      expect((await limits.consume(charges, START - DAY)).ok).toBe(false);
      expect((await limits.consume(charges, START + 5999)).ok).toBe(false);
    }
    expect(() => limits.consume(one, Number.NaN)).toThrow(TypeError);
    expect(() => limits.consume([charge(limit(1, 1000), 'a', 0.5)], START)).toThrow(TypeError);
    expect(() => limits.consume([charge(limit(Number.NaN, 1000), 'b')], START)).toThrow(TypeError);
  });

  it.each(['smooth', 'fixed'] as const)(
    'wall clock changes neither reset nor extend a %s window',
    async (window) => {
      let wall = START;
      let passed = 0;
      const clock = new BrokerClock({
        wallMs: () => wall + passed,
        monotonicMs: () => passed,
        synchronisation: () => 'unknown',
        onEvent: () => undefined,
      });
      const limits = make({ startedMs: clock.steadyNow() });
      const hourly = [charge(limit(1, 3_600_000, { window }))];
      const ask = async (): Promise<boolean> => (await limits.consume(hourly, clock.steadyNow())).ok;
      expect(await ask()).toBe(true);
      for (const byMs of [30 * DAY, -400 * DAY, 1000 * DAY]) {
        wall += byMs;
        expect(await ask()).toBe(false);
        clock.accept();
        expect(await ask()).toBe(false);
      }
      passed = 3_599_999;
      expect(await ask()).toBe(false);
      passed = 3_600_000;
      expect(await ask()).toBe(true);
    },
  );

  it('drops counters whose windows have expired', async () => {
    const limits = make();
    const one = limit(1, 1000);
    for (let i = 0; i < 5000; i++) await limits.consume([charge(one, `s${i}`)], START + i);
    expect(limits.size).toBeLessThan(3000);
    for (let i = 0; i < 3000; i++) await limits.consume([charge(one, 'only')], START + 1e6 + i);
    expect(limits.size).toBe(1);
  });

  it('when a rate limit tracks its maximum number of callers, rejects new callers with BUSY and keeps the existing counts', async () => {
    const limits = make({ maxSubjectsPerLimit: 10, maxSubjects: 15 });
    const one = limit(1, 60_000);
    for (let i = 0; i < 10; i++) expect((await limits.consume([charge(one, `s${i}`)], START)).ok).toBe(true);
    const overflow = (): unknown => limits.consume([charge(one, 'new')], START + 10);
    expect(overflow).toThrow(Failure);
    expect(overflow).toThrow(expect.objectContaining({ reason: 'BUSY' }));
    expect((await limits.consume([charge(one, 's3')], START + 20)).ok).toBe(false);
    // Another limit still has capacity.
    const other = limit(1, 60_000, { id: 'other' });
    expect(await count(limits, [charge(other)], 2, START + 20)).toBe(1);
    expect((await limits.consume([charge(one, 'new')], START + 61_000)).ok).toBe(true);
  });

  it('still counts a request whose arrival triggers the eviction of expired counters', async () => {
    const limits = make({ maxSubjects: 3 });
    const a = limit(1, 1000, { id: 'a' });
    const b = limit(1, 1000, { id: 'b' });
    expect((await limits.consume([charge(a, 'x'), charge(b, 'x'), charge(a, 'y')], START)).ok).toBe(true);
    const both = [charge(a, 'z'), charge(b, 'z')];
    expect((await limits.consume(both, START + 2000)).ok).toBe(true);
    expect((await limits.consume([charge(a, 'z')], START + 2000)).ok).toBe(false);
    expect((await limits.consume([charge(b, 'z')], START + 2000)).ok).toBe(false);
  });

  it('rejects a new caller with BUSY once a lifetime budget tracks maxSubjectsPerLimit callers', async () => {
    const limits = make({ maxSubjectsPerLimit: 2 });
    const ever = limit(5, undefined);
    await limits.consume([charge(ever, 'a')], START);
    await limits.consume([charge(ever, 'b')], START);
    await expect(limits.consume([charge(ever, 'c')], START)).rejects.toMatchObject({ reason: 'BUSY' });
    expect((await limits.consume([charge(ever, 'a')], START)).ok).toBe(true);
  });

  it('fails closed and charges nothing when the store fails', async () => {
    const store = new StateStore(':memory:');
    const rows = new SqliteWriter(store);
    const away = { reserve: () => Promise.reject(new Error('disk full')) };
    const answering = { reserve: rows.reserve.bind(rows), refusal: rows.refusal.bind(rows) };
    const budgets = { ...answering, ...away };
    const limits = make({ state: budgets });
    const charges = [charge(limit(1, 1000)), charge(limit(1, undefined))];
    await expect(limits.consume(charges, START)).rejects.toMatchObject({ reason: 'BUSY' });
    Object.assign(budgets, answering);
    const done = await limits.consume(charges, START);
    expect(done.ok).toBe(true);
    // The release is not persisted, so the window is freed but the budget stays used.
    if (done.ok) expect(done.returns).toHaveLength(1);
    if (done.ok) done.release();
    expect(limits.consume(charges.slice(0, 1), START)).toMatchObject({ ok: true });
    expect(new BudgetRows(store).used(charges[1]!.limit.id, 'a')).toBe(1);
    const unread = make({
      history: {
        usage: () => {
          throw new Error('damaged');
        },
      },
    });
    expect(() => unread.consume([charge(limit(1, 1000))], START)).toThrow(
      expect.objectContaining({ reason: 'BUSY' }),
    );
    // Usage from before the restart is now outside the window.
    expect(unread.consume([charge(limit(1, 1000))], START + 1000)).toMatchObject({ ok: true });
  });

  it('matches a naive model for several simultaneous limits', async () => {
    const limitArbitrary = fc.record({
      max: fc.integer({ min: 1, max: 12 }),
      perMs: fc.constantFrom(50, 300, 1000, undefined),
      window: fc.constantFrom('smooth' as const, 'fixed' as const),
    });
    await fc.assert(
      fc.property(
        fc.array(limitArbitrary, { minLength: 1, maxLength: 4 }),
        fc.array(
          fc.record({
            gapMs: fc.integer({ min: 0, max: 120 }),
            subject: fc.constantFrom('a', 'b'),
            givesBack: fc.boolean(),
          }),
          { maxLength: 60 },
        ),
        async (shapes, uses) => {
          const of = shapes.map(({ max, perMs, window }, i) => limit(max, perMs, { id: `l${i}`, window }));
          const limits = make();
          const naive = of.map(() => new Map<string, { at: number }[]>());
          let now = START;
          for (const { gapMs, subject, givesBack } of uses) {
            now += gapMs;
            const room = of.every(({ max, perMs }, i) => {
              const log = naive[i]!.get(subject) ?? [];
              if (perMs === undefined) return log.length < max;
              return log.filter(({ at }) => now - at < perMs).length < max;
            });
            const answer = await limits.consume(
              of.map((each) => charge(each, subject)),
              now,
            );
            expect(answer.ok).toBe(room);
            if (!answer.ok) continue;
            if (givesBack) {
              await giveBack(answer);
              continue;
            }
            for (const uses of naive) uses.getOrInsert(subject, []).push({ at: now });
          }
        },
      ),
      { numRuns: 150 },
    );
  });
});
