import { expect, it } from 'vitest';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { file } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { MemoryCluster } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { id, ruleOf } from '../../../../test/fakes/policy/tenant-policy.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { BudgetUsage } from '../../../state/tables/budget-usage.ts';
import { CalendarBudgets } from '../../../state/tables/calendar-budgets.ts';
import { SqliteWriter } from '../../../state/tables/writes.ts';
import { BudgetSurvey } from './budget-survey.ts';
import { chargesFor } from './charges.ts';
import { SharedLimits } from './cluster/shared-limits.ts';
import { MemoryLimits } from './memory-limits.ts';
import { PeriodSelector } from './period-selector.ts';
import { UsageIndex } from './usage-index.ts';

const START = Date.parse('2027-04-10T12:00Z');
const API = id('app/api');
const DAILY = { max: 2, per: '1d', by: 'workload-and-key' };

function open(limit: object, rule: object = {}, { member, history, formerWindows } = {}) {
  const store = member?.store ?? new StateStore(':memory:');
  const rules = [ruleOf('app', { workloads: [id('app/*')], keys: ['app/*'], limits: [limit], ...rule })];
  const state = { now: START, policy: compilePolicy(file({ rules }), { hash: 'a', now: START }) };
  const now = () => state.now;
  const clock = { now, steadyNow: now, uncertaintyMs: () => 0, unseenMs: () => 0 };
  const own = new MemoryLimits({ state: new SqliteWriter(store), history, startedMs: START });
  const windows = member ? new SharedLimits({ ...member, own, now, onError: expect.unreachable }) : own;
  const periods = new PeriodSelector(new CalendarBudgets(store), clock);
  const survey = new BudgetSurvey({
    policy: () => state.policy,
    usage: new BudgetUsage(store),
    carried: formerWindows && { withCarried: (charge) => ({ ...charge, formerWindows }) },
    periods,
    windows,
    clock,
    cluster: member?.cluster,
    hasActiveVersion: () => true,
  });
  const [{ limit: loaded }] = state.policy.limitsAt(Date.parse(rule.until ?? '2027-04-10T12:00Z'));
  const period = loaded.calendar && periods.select(loaded.id, loaded.calendar);
  const use = async (times: number, spiffeId = API, key = 'app/k') => {
    const [charge] = chargesFor([loaded], { spiffeId, key, bytes: 0 });
    for (let i = 0; i < times; i++)
      expect((await windows.consume([{ ...charge, period }], now())).ok).toBe(true);
  };
  const usedUp = async (key = '') => (await survey.usedUp(() => true, 10, key)).counters;
  return { state, use, usedUp, own, windows, limit: loaded };
}

it.each([
  [DAILY, `${API} app/k`, '2027-04-11T12:00:00.000Z'],
  [{ ...DAILY, by: 'rule' }, '', '2027-04-11T12:00:00.000Z'],
  [{ ...DAILY, by: 'workload', max: 24, burst: 2 }, API, '2027-04-10T13:00:00.000Z'],
  [{ max: 2, per: 'day', zone: 'UTC', by: 'key' }, 'app/k', '2027-04-11T00:00:00.000Z'],
])('lists %j from its last use until it admits a request again', async (limit, subject, resetsAt) => {
  const { state, use, usedUp } = open(limit);
  await use(1);
  expect(await usedUp()).toEqual([]);
  await use(1);
  expect(await usedUp()).toMatchObject([{ limit: 'app.signs', subject, per: limit.per, left: 0, resetsAt }]);
  expect(await usedUp('app/k')).toHaveLength(1);
  state.now = Date.parse(resetsAt) + 1;
  expect(await usedUp()).toEqual([]);
});

it('omits the counters of other keys, and of workloads and keys that have left the rule', async () => {
  const { use, usedUp } = open(DAILY);
  await use(2, API, 'app/other');
  await use(2, id('gone/api'));
  await use(2, API, 'gone/k');
  expect(await usedUp('app/k')).toEqual([]);
  expect(await usedUp()).toMatchObject([{ subject: `${API} app/other` }]);
});

it('lists a limit only while a rule enforces it', async () => {
  const exact = { workloads: [API], keys: ['app/k'] };
  const later = '2027-04-10T13:00:00Z';
  const dryRun = open(DAILY, { ...exact, mode: 'observe', until: later });
  const expiring = open(DAILY, { 'not-after': later });
  const counts = async () => [(await dryRun.usedUp()).length, (await expiring.usedUp()).length];
  for (const one of [dryRun, expiring]) await one.use(2);
  expect(await counts()).toEqual([0, 1]);
  for (const one of [dryRun, expiring]) one.state.now = Date.parse(later);
  expect(await counts()).toEqual([1, 0]);
});

it.each([
  ['before a restart', false],
  ['under a former name', true],
])('counts the uses %s, and stores no counter', async (_, isRenamed) => {
  const history = new UsageIndex(':memory:');
  const { usedUp, own, limit } = open(DAILY, {}, { history, formerWindows: isRenamed ? ['old'] : undefined });
  const counter = isRenamed ? 'old' : limit.id;
  history.recordUnlogged(START - 1000, [{ counter, subject: `${API} app/k`, amount: 2, perMs: limit.perMs }]);
  history.flush(0, START);
  expect(await usedUp()).toMatchObject([{ resetsAt: '2027-04-11T11:59:59.000Z' }]);
  expect(own.size).toBe(0);
  history.close(0, START);
});

it('counts the uses at every member of a cluster', async () => {
  await using cluster = new MemoryCluster();
  const members = (await cluster.startAll()).map((member) => open(DAILY, {}, { member }));
  await members[0].use(1);
  expect(await members[2].usedUp()).toEqual([]);
  await members[1].use(1);
  expect(await members[2].usedUp()).toMatchObject([{ subject: `${API} app/k` }]);
  for (const { windows } of members) await windows.close();
});
