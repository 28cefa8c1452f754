// @module-tag heavy

import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Limit } from '../../../../policy/decision.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { BudgetRows } from '../../../state/tables/budget-rows.ts';
import { SqliteWriter } from '../../../state/tables/writes.ts';
import { MemoryLimits } from './memory-limits.ts';
import { type LoggedUsage, UsageIndex, type UsageLog } from './usage-index.ts';

const START = Date.parse('2026-03-01T12:00:00.000Z');
const DAY = 86_400_000;

let directory: string;
let file: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-usage-'));
  file = join(directory, 'limits.db');
});
afterEach(() => rmSync(directory, { recursive: true }));

/** A log in memory. */
class FakeLog implements UsageLog {
  origin = 'example.org/log';
  readonly entries: LoggedUsage[] = [];
  readonly reads: number[] = [];

  get size(): number {
    return this.entries.length;
  }

  append(timeMs: number, amount = 1, perMs: number | 'life' = DAY, subject = 'a'): LoggedUsage {
    const entry = {
      leafIndex: this.entries.length,
      timeMs,
      charges:
        amount === 0 ? [] : [{ counter: 'r', subject, amount, perMs: perMs === 'life' ? undefined : perMs }],
    };
    this.entries.push(entry);
    return entry;
  }

  firstLeafSince(timeMs: number): number {
    const first = this.entries.findIndex((entry) => entry.timeMs >= timeMs);
    return first === -1 ? this.entries.length : first;
  }

  async *read(fromLeaf: number): AsyncGenerator<LoggedUsage> {
    this.reads.push(fromLeaf);
    yield* this.entries.slice(fromLeaf);
  }
}

async function used(index: UsageIndex, now: number, perMs = DAY): Promise<number> {
  return index.usage('r', 'a', perMs, now).reduce((sum, { amount }) => sum + amount, 0);
}

describe('UsageIndex', () => {
  it('on reopening, counts rate limit usage only from the audit entries written since the index was closed', async () => {
    const log = new FakeLog();
    for (let i = 0; i < 10; i++) log.append(START + i);
    const first = new UsageIndex(file);
    expect(await first.catchUp(log, START + 100)).toMatchObject({ rebuilt: 'it was new', counted: 10 });
    first.record(log.append(START + 200, 5));
    first.close(log.size, START + 200);
    // Written while the index was closed.
    log.append(START + 300, 7);
    const second = new UsageIndex(file);
    expect(await second.catchUp(log, START + 400)).toEqual({ rebuilt: undefined, fromLeaf: 11, counted: 1 });
    expect(await used(second, START + 400)).toBe(22);
    second.close(log.size, START + 400);
  });

  it('the rate limit usage database is rebuilt from the audit log if it is corrupt, truncated or does not match that log', async () => {
    const log = new FakeLog();
    for (let i = 0; i < 300; i++) log.append(START + i * 1000, 1, DAY, `s${i}`);
    const rebuilt = async (): Promise<string | undefined> => {
      const index = new UsageIndex(file);
      const { rebuilt: why } = await index.catchUp(log, START + DAY / 2);
      expect(index.usage('r', 's250', DAY, START + DAY / 2)).toHaveLength(log.size > 250 ? 1 : 0);
      expect([...index.usage('r', 's7', DAY, START + DAY / 2)].map(({ amount }) => amount)).toEqual([1]);
      index.close(log.size, START + DAY / 2);
      return why;
    };
    expect(await rebuilt()).toBe('it was new');
    expect(await rebuilt()).toBeUndefined();
    writeFileSync(file, 'not a database, and not a short one either'.repeat(400));
    expect(await rebuilt()).toBe('it was damaged');
    truncateSync(file, 8192);
    expect(await rebuilt()).toBe('it was damaged');
    log.entries.length = 200;
    expect(await rebuilt()).toBe('it was ahead of the log');
    log.origin = 'example.org/other';
    expect(await rebuilt()).toBe('it belongs to another log');
    rmSync(file);
    expect(await rebuilt()).toBe('it was new');
  });

  it('counts an audit entry that reaches the index out of order, after a flush', async () => {
    const log = new FakeLog();
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    const late = log.append(START);
    const early = log.append(START);
    index.record(early);
    // Both entries are durable, but the index has seen only one.
    index.flush(log.size, START);
    index.record(late);
    index.flush(log.size, START);
    expect(index.size).toBe(2);
    expect(await used(index, START)).toBe(2);
    index.close(log.size, START);
  });

  it('counts each entry once across any sequence of flushes and crashes', async () => {
    await fc.assert(
      fc.property(
        fc.array(
          fc.oneof(
            fc.record({ kind: fc.constant('use' as const), amount: fc.integer({ min: 0, max: 3 }) }),
            fc.record({ kind: fc.constantFrom('flush' as const, 'crash' as const, 'restart' as const) }),
          ),
          { maxLength: 40 },
        ),
        async (steps) => {
          rmSync(file, { force: true });
          const log = new FakeLog();
          let index = new UsageIndex(file);
          await index.catchUp(log, START);
          let now = START;
          let expected = 0;
          for (const step of steps) {
            now += 1000;
            if (step.kind === 'use') {
              index.record(log.append(now, step.amount));
              expected += step.amount;
            } else if (step.kind === 'flush') index.flush(log.size, now);
            else {
              // A crash loses in-memory state, so close without reporting the log's current size.
              index.close(step.kind === 'crash' ? index.size : log.size, now);
              index = new UsageIndex(file);
              await index.catchUp(log, now);
            }
          }
          index.close(log.size, now);
          index = new UsageIndex(file);
          await index.catchUp(log, now);
          expect(await used(index, now)).toBe(expected);
          index.close(log.size, now);
        },
      ),
      { numRuns: 40 },
    );
  });

  it('scans only recent audit entries if given a lookback period, and otherwise the whole log to total lifetime budgets', async () => {
    const log = new FakeLog();
    for (let i = 0; i < 100; i++) log.append(START + i * DAY, 1, i % 2 === 0 ? 2 * DAY : 'life');
    const short = new UsageIndex(file);
    const now = START + 99.5 * DAY;
    expect(await short.catchUp(log, now, { reachBackMs: 2 * DAY })).toMatchObject({
      fromLeaf: 98,
      counted: 2,
    });
    expect(await used(short, now, 2 * DAY)).toBe(1);
    short.close(log.size, now);
    rmSync(file);
    const whole = new UsageIndex(file);
    await whole.catchUp(log, now);
    expect([...whole.budgetTotals()]).toEqual([{ counter: 'r', subject: 'a', amount: 50 }]);
    whole.close(log.size, now);
  });

  it('prunes usage outside all windows, and bounds the number of rows', async () => {
    const log = new FakeLog();
    const index = new UsageIndex(':memory:');
    await index.catchUp(log, START);
    for (let i = 0; i < 10_000; i++) index.record(log.append(START + i * 60_000));
    const now = START + 10_000 * 60_000;
    index.flush(log.size, now);
    index.flush(log.size, now);
    index.prune(now);
    const spans = index.usage('r', 'a', DAY, now);
    expect(spans.length).toBeLessThanOrEqual(66);
    expect(spans.reduce((sum, { amount }) => sum + amount, 0)).toBe(1439);
    index.prune(now + 2 * DAY);
    expect(index.usage('r', 'a', DAY, START)).toEqual([]);
  });

  it('counts usage from an audit entry dated in the future as happening now, so that it expires after one rate-limit window', async () => {
    const log = new FakeLog();
    log.append(START + 365 * DAY, 3);
    const index = new UsageIndex(':memory:');
    await index.catchUp(log, START);
    expect(index.usage('r', 'a', DAY, START)).toEqual([{ startMs: START, lastMs: START, amount: 3 }]);
    expect(await used(index, START + DAY)).toBe(0);
  });

  it('limits the unsaved usage records that it holds in memory, and recounts them from the audit log at the next start', async () => {
    const log = new FakeLog();
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    for (let i = 0; i <= 200_000; i++) index.record(log.append(START));
    expect(index.isBehind).toBe(true);
    index.close(log.size, START);
    expect(index.size).toBe(0);
    const next = new UsageIndex(file);
    expect(await next.catchUp(log, START)).toMatchObject({ fromLeaf: 0, counted: 200_001 });
    expect(await used(next, START)).toBe(200_001);
    next.close(log.size, START);
  });

  it('rebuilds rate limit counts from the audit log after writing them to the database fails', async () => {
    const log = new FakeLog();
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    index.record({
      ...log.append(START),
      charges: [{ counter: 'r', subject: 'a', amount: 0.5, perMs: DAY }],
    });
    index.flush(log.size, START);
    expect(() => index.flush(log.size, START)).toThrow();
    expect(index.size).toBe(0);
    expect(() => index.close(log.size, START)).toThrow();
    const next = new UsageIndex(file);
    expect(await next.catchUp(log, START)).toMatchObject({ fromLeaf: 0, counted: 1 });
    expect(await used(next, START)).toBe(1);
    next.close(log.size, START);
  });
});

it('keeps rate limit usage that has no audit entry across a restart, even if the audit log has not grown', async () => {
  const log = new FakeLog();
  log.append(START);
  const charges = [{ counter: 'r', subject: 'a', amount: 1, perMs: DAY }];
  let index = new UsageIndex(file);
  await index.catchUp(log, START);
  for (let i = 0; i < 40; i++) index.recordUnlogged(START + i, charges);
  index.flush(log.size, START + 40);
  index.recordUnlogged(START + 41, charges);
  index.close(log.size, START + 41);
  index = new UsageIndex(file);
  expect(await index.catchUp(log, START + 42)).toMatchObject({ rebuilt: undefined, counted: 0 });
  expect(await used(index, START + 42)).toBe(42);
  expect(await used(index, START + 2 * DAY)).toBe(0);
  index.close(log.size, START + 42);
});

describe('requests that carry an id', () => {
  const named = (id: string, leafIndex: number, timeMs: number, isDurable: boolean): LoggedUsage => ({
    leafIndex,
    timeMs,
    charges: [],
    request: { subject: 'a', id, digest: `digest of ${id}`, rule: 'r', isDurable },
  });

  it('finds the entry of the latest use under an id, before and after it is written', async () => {
    const log = new FakeLog();
    log.entries.push(named('x', 0, START, false));
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    const record = (leafIndex: number, startsUse: boolean) => {
      const entry = named('x', leafIndex, START, false);
      log.entries.push({ ...entry, request: { ...entry.request!, startsUse } });
      index.record(log.entries.at(-1)!);
      index.flush(log.size, START);
      return index.find('a', 'x')?.leafIndex;
    };
    expect([record(1, false), record(2, true), record(3, false), record(4, false)]).toEqual([0, 2, 2, 2]);
    index.close(log.size, START);
  });

  it('finds the first audit entry for a request id immediately, after a flush and after a restart', async () => {
    const log = new FakeLog();
    log.entries.push(named('x', 0, START, false));
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    for (const entry of [named('y', 1, START, false), named('x', 2, START, false)]) {
      log.entries.push(entry);
      index.record(entry);
    }
    const known = (of: UsageIndex): unknown => ['x', 'y'].map((id) => of.find('a', id)?.leafIndex);
    expect(index.find('a', 'y')).toMatchObject({ leafIndex: 1, digest: 'digest of y', rule: 'r' });
    index.flush(log.size, START);
    index.flush(log.size, START);
    expect(known(index)).toEqual([0, 1]);
    expect(index.find('b', 'x')).toBe(undefined);
    index.close(log.size, START);
    const later = new UsageIndex(file);
    await later.catchUp(log, START);
    expect(known(later)).toEqual([0, 1]);
    later.close(log.size, START);
  });

  it('recovers idempotency keys from the audit log if the usage index is lost before they are saved to it', async () => {
    const log = new FakeLog();
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    log.entries.push(named('x', 0, START, true));
    const later = new UsageIndex(':memory:');
    await later.catchUp(log, START + 20 * 3_600_000);
    expect(later.find('a', 'x')).toMatchObject({ leafIndex: 0 });
    index.close(0, START);
    later.close(log.size, START);
  });

  it('forgets ordinary request ids after 15 minutes, and ids flagged as durable after about a day', async () => {
    const log = new FakeLog();
    log.entries.push(named('short', 0, START, false), named('long', 1, START, true));
    const index = new UsageIndex(file);
    await index.catchUp(log, START);
    index.prune(START + 16 * 60_000);
    expect(index.find('a', 'short')).toBe(undefined);
    expect(index.find('a', 'long')).toBeDefined();
    index.prune(START + 26 * 3_600_000);
    expect(index.find('a', 'long')).toBe(undefined);
    index.close(log.size, START);
  });
});

describe('limits and restarts', () => {
  const limit = (max: number, perMs: number | undefined, window: Limit['window']): Limit => ({
    id: 'r',
    max,
    perMs,
    by: 'workload',
    unit: 'calls',
    window,
  });

  it.each(['smooth', 'fixed'] as const)(
    'a rate limit with a %s window keeps its count across crashes, and still resets on time',
    async (window) => {
      const log = new FakeLog();
      const ten = limit(10, DAY, window);
      let now = START;
      for (let life = 0; life < 5; life++) {
        const index = new UsageIndex(file);
        await index.catchUp(log, now);
        const state = new SqliteWriter(new StateStore(':memory:'));
        const limits = new MemoryLimits({ state, history: index, startedMs: now });
        for (let i = 0; i < 3; i++) {
          now += 1000;
          const { ok } = await limits.consume([{ limit: ten, subject: 'a', amount: 1 }], now);
          expect(ok).toBe(log.size < 10);
          if (ok) index.record(log.append(now));
        }
        index.flush(log.size, now);
        // Simulate a crash. Unflushed usage is recovered from the log.
        index.close(index.size, now);
      }
      const index = new UsageIndex(file);
      now = START + 1000 + DAY + DAY / 60 + 20_000;
      await index.catchUp(log, now);
      const state = new SqliteWriter(new StateStore(':memory:'));
      const limits = new MemoryLimits({ state, history: index, startedMs: now });
      expect((await limits.consume([{ limit: ten, subject: 'a', amount: 10 }], now)).ok).toBe(true);
      index.close(log.size, now);
    },
  );

  it('keeps a lifetime budget spent after a crash before the audit write, and after loss of the state database', async () => {
    const ever = limit(3, undefined, 'fixed');
    const charges = [{ limit: ever, subject: 'a', amount: 1 }];
    const state = join(directory, 'state.db');
    const life = (): { limits: MemoryLimits; store: StateStore; rows: BudgetRows } => {
      const store = new StateStore(state);
      const limits = new MemoryLimits({ state: new SqliteWriter(store), startedMs: START });
      return { store, rows: new BudgetRows(store), limits };
    };
    const first = life();
    expect((await first.limits.consume(charges, START)).ok).toBe(true);
    first.store.close();
    const second = life();
    expect((await second.limits.consume(charges, START)).ok).toBe(true);
    expect((await second.limits.consume(charges, START)).ok).toBe(true);
    expect((await second.limits.consume(charges, START)).ok).toBe(false);
    second.store.close();
    rmSync(state);
    const log = new FakeLog();
    for (let i = 0; i < 3; i++) log.append(START, 1, 'life');
    const index = new UsageIndex(file);
    await index.catchUp(log, START + 1000 * DAY);
    const third = life();
    expect(await third.rows.raise(index.budgetTotals())).toBe(1);
    expect(await third.rows.raise(index.budgetTotals())).toBe(0);
    expect((await third.limits.consume(charges, START)).ok).toBe(false);
    third.store.close();
    index.close(log.size, START);
  });
});
