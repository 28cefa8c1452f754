// @module-tag heavy

/** Tests calendar and shared limits through the enforcer, with clocks that jump, disagree and start with a wrong date. */

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { Limit } from '../../../policy/decision.ts';
import { MemoryCluster } from '../../../test/fakes/cluster/memory-cluster.ts';
import { Consuming } from '../../../test/fakes/key-use/enforcement-fixture.ts';
import { callerOf, withoutLimits } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { planExhaustion } from '../../server/recovery/exhaust.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { CalendarBudgets, KEPT_CLOSED_PERIODS } from '../../state/tables/calendar-budgets.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { BrokerClock } from './clock.ts';
import { Enforcer } from './enforcer.ts';
import { MemoryLimits } from './rate-limits/memory-limits.ts';
import { PeriodSelector } from './rate-limits/period-selector.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const calendarLimit = (unit: 'day' | 'month' | 'quarter' | 'year', max: number): Limit => ({
  id: `limit:shared/rule/calls/${unit}/UTC`,
  name: 'shared',
  max,
  perMs: undefined,
  by: 'rule',
  unit: 'calls',
  window: 'fixed',
  calendar: { unit, zone: 'UTC' },
});
const MONTHLY = calendarLimit('month', 2);
const DAILY = calendarLimit('day', 2);
const allowance = (rule: string, limits: Limit[]) => ({ rule, limits, guards: [], isOpenAt: () => true });
const usage = (of: StateStore) =>
  Object.fromEntries(new BudgetRows(of).all().map(({ counter, amount }) => [counter.split('@')[1], amount]));

let store: StateStore;
beforeEach(() => {
  store = new StateStore(':memory:');
  return () => store.close();
});

class Broker {
  wallMs: number;
  monotonicMs = 0;
  isSynchronised = true;
  readonly clock: BrokerClock;
  readonly enforcer: Enforcer;

  /** @param earlier the process before this one, whose clock record it finds */
  constructor(at: string, earlier?: Broker) {
    this.wallMs = Date.parse(at);
    this.clock = new BrokerClock({
      record: earlier?.clock.record(),
      wallMs: () => this.wallMs,
      monotonicMs: () => this.monotonicMs,
      synchronisation: () => (this.isSynchronised ? 'synchronised' : 'unsynchronised'),
      onEvent: () => undefined,
    });
    this.enforcer = new Enforcer({
      ...withoutLimits(store),
      limits: new MemoryLimits({ state: new SqliteWriter(store), startedMs: 0 }),
      periods: new PeriodSelector(new CalendarBudgets(store), this.clock),
      now: () => this.clock.steadyNow(),
    });
  }

  pass(ms: number): void {
    this.wallMs += ms;
    this.monotonicMs += ms;
  }

  async take(decision: object, enforcer = this.enforcer) {
    const { identity } = callerOf();
    return enforcer.take({ decision, identity, key: 'k', bytes: 1, isEmergency: false });
  }

  use(limits = [MONTHLY]) {
    return this.take({ alternatives: [allowance('r', limits)] });
  }

  /** Uses the limits until they refuse. Returns the number of uses, and the refusal's wait in hours. */
  async drain(limits = [MONTHLY]): Promise<[number, number]> {
    for (let uses = 0; uses < 10; uses++) {
      try {
        await this.use(limits);
      } catch (error) {
        expect(error).toMatchObject({ reason: 'RATE_LIMITED' });
        return [uses, Number.parseFloat(error.metadata.retry_after) / 3600];
      }
    }
    throw new Error('the limits never refused');
  }
}

describe('a calendar limit', () => {
  it.each([
    ['quarter', 91, '2028-Q1'],
    ['year', 366, '2028'],
  ] as const)('opens the next %s, and closes the last', async (unit, days, name) => {
    const limits = [calendarLimit(unit, 2)];
    const broker = new Broker('2027-11-30T00:00Z');
    expect(await broker.drain(limits)).toEqual([2, 32 * 24]);
    broker.pass(31 * DAY);
    expect(await broker.drain(limits)).toEqual([0, 24]);
    broker.pass(DAY);
    expect(await broker.drain(limits)).toEqual([2, days * 24]);
    expect(usage(store)).toEqual({ [name]: 2 });
  });

  it('recovers at the end of the period, and keeps the count when `max` changes', async () => {
    const broker = new Broker('2027-03-31T22:00Z');
    expect(await broker.drain()).toEqual([2, 2]);
    expect(await broker.drain([calendarLimit('month', 3)])).toEqual([1, 2]);
    broker.pass(2 * HOUR);
    expect(await broker.drain()).toEqual([2, 30 * 24]);
    expect(usage(store)).toEqual({ '2027-04': 2 });
  });

  it('reports the longest wait of the exhausted limits', async () => {
    const broker = new Broker('2027-03-30T12:00Z');
    const window = (hours: number) => ({
      ...DAILY,
      id: `w${hours}`,
      calendar: undefined,
      perMs: hours * HOUR,
    });
    await broker.drain([DAILY, MONTHLY, window(1), window(100)]);
    expect(await broker.drain([DAILY, MONTHLY])).toEqual([0, 36]);
    expect(await broker.drain([window(1), DAILY])).toEqual([0, 12]);
    expect(await broker.drain([MONTHLY, window(100)])).toEqual([0, 100]);
    expect(await broker.drain([{ ...MONTHLY, max: 0 }])).toEqual([0, Number.NaN]);
  });

  it('gives a release back to the period that was charged', async () => {
    const broker = new Broker('2027-03-31T23:00Z');
    await (await broker.use()).settle('no');
    expect(usage(store)).toEqual({ '2027-03': 0 });
    const late = await broker.use();
    broker.pass(HOUR);
    await broker.drain();
    await late.settle('no');
    expect(await broker.drain()).toEqual([0, 30 * 24]);
    expect(await new Broker('2027-03-31T23:00Z').drain()).toEqual([0, 30 * 24 + 1]);
  });

  it('opens no period on a stepped or unsynchronised clock', async () => {
    const broker = new Broker('2027-03-31T12:00Z');
    await broker.use();
    broker.wallMs += 20 * HOUR;
    broker.clock.observe();
    broker.pass(HOUR);
    broker.clock.observe();
    expect(broker.clock.now()).toBe(Date.parse('2027-04-01T09:00Z'));
    expect(await broker.drain()).toEqual([1, 11]);
    broker.isSynchronised = false;
    broker.pass(DAY);
    expect(await broker.drain()).toEqual([0, 1 / 60]);
    expect(await broker.drain([DAILY])).toEqual([0, 1 / 60]);
    broker.isSynchronised = true;
    broker.pass(HOUR);
    expect((await broker.drain())[0]).toBe(2);
  });

  it('opens no period after a start with a date far ahead, and is unharmed once the date is right', async () => {
    const first = new Broker('2027-03-31T12:00Z');
    await first.drain();
    const wrong = new Broker('2031-01-15T00:00Z', first);
    expect(await wrong.drain()).toEqual([0, 12]);
    const corrected = new Broker('2027-03-31T12:00Z', wrong);
    expect(await corrected.drain()).toEqual([0, 12]);
    corrected.pass(12 * HOUR);
    expect(await corrected.drain()).toEqual([2, 30 * 24]);
  });

  it('follows the calendar again without an operator after long downtime', async () => {
    const friday = new Broker('2027-03-05T18:00Z');
    await friday.drain([DAILY]);
    const monday = new Broker('2027-03-08T08:00Z', friday);
    expect(await monday.drain([DAILY])).toEqual([0, 6]);
    monday.pass(6 * HOUR);
    expect(await monday.drain([DAILY])).toEqual([2, 10]);
    monday.pass(10 * HOUR);
    expect(await monday.drain([DAILY])).toEqual([2, 24]);
  });

  it.each([DAILY, MONTHLY])(
    'is delayed only by time that went unseen since the open $calendar.unit began',
    async (limit) => {
      const afterWeekend = new Broker('2027-02-08T18:00Z', new Broker('2027-02-05T18:00Z'));
      afterWeekend.pass(51 * DAY);
      await afterWeekend.drain([limit]);
      const wrong = new Broker('2027-04-20T18:00Z', afterWeekend);
      expect(await wrong.drain([limit])).toEqual([0, 6]);
      expect(await new Broker('2027-04-20T18:00Z', wrong).drain([limit])).toEqual([0, 6]);
      const restarted = new Broker('2027-03-31T18:00Z', wrong);
      expect(restarted.clock.unseenMs()).toBe(3 * DAY);
      restarted.pass(6 * HOUR);
      expect((await restarted.drain([limit]))[0]).toBe(2);
    },
  );

  it('is not delayed by a step that was adopted before the open period began', async () => {
    const broker = new Broker('2027-03-01T00:00Z');
    broker.wallMs += 12 * HOUR;
    broker.clock.observe();
    broker.pass(HOUR);
    broker.clock.observe();
    expect(await broker.drain([DAILY])).toEqual([2, 23]);
    broker.pass(DAY);
    expect(await broker.drain([DAILY])).toEqual([2, 11]);
  });

  it.each([
    [DAILY, '2027-03-03T00:00Z'],
    [MONTHLY, '2027-03-31T23:30Z'],
  ])(
    'does not let a wrong date end a period that another member opened during the downtime (%#)',
    async (limit, at) => {
      await new Broker('2027-03-02T08:00Z').drain([limit]);
      const returned = new Broker(at, new Broker('2027-02-20T00:00Z'));
      returned.pass(HOUR);
      expect((await returned.drain([limit]))[0]).toBe(0);
    },
  );

  it('loses only the present period to a wrong date that an operator accepted', async () => {
    const broker = new Broker('2027-03-31T12:00Z');
    await broker.use();
    for (const [at, uses] of [
      ['2031-01-15T00:00Z', 2],
      ['2027-03-31T13:00Z', 0],
      ['2027-04-01T00:00Z', 2],
      ['2027-05-01T00:00Z', 2],
      ['2027-04-15T00:00Z', 0],
    ] as const) {
      broker.wallMs = Date.parse(at);
      broker.clock.accept();
      expect((await broker.drain())[0], at).toBe(uses);
    }
  });

  it.each(['2027-03-31T23:59Z', '2027-02-10T00:00Z'])(
    'charges the open period at a clock that shows %s',
    async (at) => {
      await new Broker('2027-02-01T00:00Z').use();
      await new Broker('2027-04-01T00:00Z').use();
      expect((await new Broker(at).drain())[0]).toBe(1);
      expect(usage(store)).toEqual({ '2027-04': 2 });
    },
  );

  it('charges the open period if the replica did not yet show that the earlier one is closed', async () => {
    const behind = new Broker('2027-03-31T23:59Z');
    await behind.use();
    await new Broker('2027-04-01T00:00Z').use();
    using _stale = vi.spyOn(CalendarBudgets.prototype, 'open').mockReturnValueOnce(['2027-03']);
    await behind.use();
    expect(usage(store)).toEqual({ '2027-04': 2 });
  });

  it('stores a bounded number of closed periods, and reopens none of the older ones', async () => {
    const broker = new Broker('2027-01-01T00:00Z');
    for (let day = 0; day < KEPT_CLOSED_PERIODS + 5; day++) {
      broker.pass(DAY);
      await broker.use([DAILY]);
    }
    expect(store.sql('SELECT counter FROM limit_spent').all()).toHaveLength(KEPT_CLOSED_PERIODS);
    expect((await new Broker('2027-01-02T00:00Z').drain([DAILY]))[0]).toBe(1);
    expect(Object.values(usage(store))).toEqual([2]);
  });

  it.each([
    ['the policy', [MONTHLY.id]],
    ['the stored usage', []],
  ])('is exhausted by a restore for the present period only, if %s has it', async (_source, known) => {
    if (known.length === 0) await new Broker('2027-02-10T00:00Z').use();
    const at = '2027-03-31T12:00:00Z';
    const { calls } = planExhaustion(store, { budgets: new Set(known), guarded: new Set() }, { at });
    for (const { method, parameters } of calls) {
      if (method === 'spend') new BudgetRows(store).spend(...parameters);
    }
    // The backup has the clock's record, so its age is unseen time.
    const broker = new Broker(at, new Broker('2027-03-26T00:00Z'));
    expect(await new Broker('2031-01-15T00:00Z', broker).drain()).toEqual([0, expect.any(Number)]);
    expect(await broker.drain()).toEqual([0, 12]);
    broker.pass(12 * HOUR);
    expect((await broker.drain())[0]).toBe(2);
  });

  it('answers a dry run without opening a period', async () => {
    const broker = new Broker('2027-03-31T23:00Z');
    const dryRun = () => broker.take({ alternatives: [allowance('r', [MONTHLY])] }, broker.enforcer.dryRun());
    await broker.drain();
    await expect(dryRun()).rejects.toMatchObject({ reason: 'RATE_LIMITED' });
    broker.pass(HOUR);
    await dryRun();
    expect(usage(store)).toEqual({ '2027-03': 2 });
  });
});

describe.each([
  ['calendar limit', MONTHLY],
  ['lifetime budget', { ...MONTHLY, calendar: undefined }],
  ['window', { ...MONTHLY, calendar: undefined, perMs: HOUR }],
])('a shared %s', (_kind, limit) => {
  it('admits no more if two of its rules match', async () => {
    const broker = new Broker('2027-03-01T00:00Z');
    const alternatives = [allowance('a', [limit]), allowance('b', [{ ...limit }])];
    for (const _ of [1, 2]) expect(await broker.take({ alternatives })).toMatchObject({ rule: 'a' });
    await expect(broker.take({ alternatives })).rejects.toMatchObject({ reason: 'RATE_LIMITED' });
  });

  it('gets back what a dry-run rule was charged for a request that did not run', async () => {
    const broker = new Broker('2027-03-01T00:00Z');
    const decision = {
      alternatives: [allowance('a', [])],
      observed: [{ rule: 'a', missing: [], limits: [limit] }],
    };
    await (await broker.take(decision)).settle('yes');
    const unused = await broker.take(decision);
    await unused.settle('no');
    await unused.settle('no');
    expect((await broker.drain([limit]))[0]).toBe(1);
  });

  it.each([true, false])(
    'is charged once beside two dry-run rules (also enforced: %s)',
    async (isEnforced) => {
      const broker = new Broker('2027-03-01T00:00Z');
      const observed = ['x', 'y'].map((rule) => ({ rule, missing: [], limits: [limit] }));
      const alternatives = [allowance('a', isEnforced ? [limit] : [])];
      expect(await broker.take({ alternatives, observed })).toMatchObject({ observed });
      expect((await broker.drain([limit]))[0]).toBe(1);
    },
  );
});

describe('in a cluster', () => {
  const costs = { limits: [MONTHLY] };
  let all: MemoryCluster;
  let march: Consuming;
  let april: Consuming;
  const opened: Consuming[] = [];

  /** Opens a broker's enforcement with its own clock. */
  async function open(at: string, ...parts: Parameters<typeof Consuming.open>): Promise<Consuming> {
    const consuming = await Consuming.open(...parts);
    opened.push(consuming);
    vi.spyOn(consuming.clock, 'now').mockReturnValue(Date.parse(at));
    vi.spyOn(consuming.clock, 'uncertaintyMs').mockReturnValue(0);
    return consuming;
  }

  beforeEach(async () => {
    all = new MemoryCluster();
    // Poll slowly, so that a broker acts on a stale replica.
    const members = await all.startAll({ pollIntervalMs: 300 });
    march = await open('2027-03-31T23:59Z', members[0]);
    april = await open('2027-04-01T00:01Z', members[1]);
  });
  afterEach(async () => {
    for (const consuming of opened.splice(0)) await consuming.close();
    await all[Symbol.asyncDispose]();
  });

  it('a member whose clock is behind charges the period that another has opened', async () => {
    const answers = [];
    for (const member of [march, april, march, march, april]) answers.push(await member.sign(costs));
    expect(answers).toEqual(['a', 'a', 'a', 'RATE_LIMITED', 'RATE_LIMITED']);
    expect(usage(april.member.store)).toEqual({ '2027-04': 2 });
  });

  it('a retry in the next period is not charged again', async () => {
    const id = randomBytes(16);
    await march.sign(costs, { id });
    await april.member.cluster.catchUp();
    expect(await april.sign(costs, { id })).toBe('a');
    expect(usage(april.member.store)).toEqual({ '2027-03': 1 });
  });

  it('a start recovers lost usage from the audit log, but not that of a closed period', async () => {
    await march.sign(costs);
    await april.sign(costs);
    await march.member.cluster.catchUp();
    const restarted = await open('2027-04-01T00:01Z', march.member, march.log);
    expect(usage(restarted.member.store)).toEqual({ '2027-04': 1 });
    await open('2027-04-01T00:01Z', { store }, april.log);
    expect(usage(store)).toEqual({ '2027-04': 1 });
  });
});
