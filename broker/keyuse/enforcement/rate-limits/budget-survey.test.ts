import { describe, expect, it } from 'vitest';
import { periodCounter } from '../../../../policy/counting/calendar-period.ts';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { file, GROUPS, PEOPLE } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { callerOf, failureOf, KeyUseFixture } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import { callAdmin, operatorServicesOf } from '../../../../test/fakes/key-use/operator-services.ts';
import { id, ruleOf, withTenants } from '../../../../test/fakes/policy/tenant-policy.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { BudgetRows } from '../../../state/tables/budget-rows.ts';
import { BudgetUsage } from '../../../state/tables/budget-usage.ts';
import { CalendarBudgets } from '../../../state/tables/calendar-budgets.ts';
import { BudgetSurvey } from './budget-survey.ts';
import { PeriodSelector } from './period-selector.ts';

const LIFE = { max: 100, per: 'life', by: 'key' };
const MONTH = { max: 100, per: 'month', zone: 'Europe/Berlin', by: 'key' };
const limited = (limit: object, more: object = {}) =>
  file({ approvers: PEOPLE, groups: GROUPS, rules: [ruleOf('app', { limits: [limit], ...more })] });

function open(bytes: Uint8Array, catchUp = async () => undefined) {
  const store = new StateStore(':memory:');
  const rows = new BudgetRows(store);
  const state = { now: Date.parse('2027-04-10T12:00Z'), policy: compilePolicy(bytes, { hash: 'a' }) };
  const clock = {
    now: () => state.now,
    steadyNow: () => state.now,
    uncertaintyMs: () => 0,
    unseenMs: () => 0,
  };
  const survey = new BudgetSurvey({
    policy: () => state.policy,
    usage: new BudgetUsage(store),
    periods: new PeriodSelector(new CalendarBudgets(store), clock),
    clock,
    cluster: { catchUp },
    hasActiveVersion: (key) => key !== 'app/retired',
  });
  const [{ limit }] = state.policy.budgets();
  const counter = limit.calendar === undefined ? limit.id : periodCounter(limit.id, '2027-04');
  const use = (subject: string, amount: number) => rows.raise([{ counter, subject, amount }]);
  const list = (most = 10) => survey.list(() => true, most);
  return { survey, state, use, list, lose: (lost = counter) => rows.spend(lost) };
}

describe('the list of budgets', () => {
  it('has a shared budget once, an unused budget, and no window', async () => {
    const rules = [
      ruleOf('app', { id: 'a', limits: ['month', { max: 5, per: '1h', by: 'key' }], alternatives: ['b'] }),
      ruleOf('app', { id: 'b', limits: ['month', LIFE], alternatives: ['a'] }),
    ];
    const { use, list, state } = open(file({ limits: { month: MONTH }, rules }));
    use('app/k', 30);
    expect((await list()).counters).toMatchObject([
      {
        limit: 'month',
        subject: 'app/k',
        used: 30,
        left: 70,
        period: '2027-04',
        resetsAt: '2027-04-30T22:00:00.000Z',
      },
      { limit: 'b', subject: '', used: 0, left: 100, period: '', resetsAt: '' },
    ]);
    state.now = Date.parse('2027-04-30T22:00:01Z');
    expect((await list()).counters[0]).toMatchObject({ limit: 'month', left: 100, period: '2027-05' });
  });

  it.each([
    ['key', 'app/k', 70],
    ['key', 'app/other', 100],
    ['workload-and-key', `${id('app/api')} app/k`, 70],
    ['workload-and-key', `${id('app/api')} app/app/k`, 100],
    ['rule', '', 70],
  ])('for one key, a budget by %s that "%s" has used leaves %i', async (by, subject, left) => {
    const { survey, use } = open(limited({ ...LIFE, by }, { keys: ['app/*'] }));
    use(subject, 30);
    expect((await survey.list(() => true, 10, 'app/k')).counters).toMatchObject([{ left }]);
    expect((await survey.list(() => true, 10, 'other/k')).counters).toEqual([]);
  });

  it('keeps the emptiest of many counters, and counts the rest', async () => {
    const { use, list } = open(limited({ ...LIFE, max: 10_000 }));
    for (let i = 1; i <= 700; i++) use(`app/${i}`, i);
    expect(await list(2)).toMatchObject({ counters: [{ used: 700 }, { used: 699 }], omitted: 698 });
  });

  it.each([LIFE, MONTH])('shows a budget whose count was lost as used up ($per)', async (limit) => {
    const { use, list, lose } = open(limited(limit));
    use('app/k', 1);
    lose();
    expect((await list()).counters).toMatchObject([{ left: 0, isLost: true, isLow: true }]);
  });

  it.each([
    ['2027-04-30T22:00:00Z', false],
    ['2027-04-30T21:00:00Z', true],
  ])('a lost month whose rule starts at %s is low: %s', async (notBefore, isLow) => {
    const { list, lose } = open(limited(MONTH, { 'not-before': notBefore }));
    lose();
    expect((await list()).counters).toMatchObject([{ isLost: true, isLow }]);
  });

  it("includes other brokers' uses, or says that it may not", async () => {
    const connected = open(limited(LIFE), async () => void connected.use('app/k', 7));
    expect(await connected.list()).toMatchObject({ counters: [{ used: 7 }], isStale: false });
    const cutOff = open(limited(LIFE), () => Promise.reject(new Failure('STATE_UNAVAILABLE', 'away')));
    expect(await cutOff.list()).toMatchObject({ counters: [{ used: 0 }], isStale: true });
  });

  it("shows a tenant's owner nothing of other budgets, not even their number or existence", async ({
    onTestFinished,
  }) => {
    const part = (name: string) => ({ rules: [ruleOf(name, { limits: [LIFE] })] });
    const { survey, state, use } = open(
      withTenants({ platform: part('app'), shop: part('shop'), bank: part('bank') }),
    );
    use('app/k', 99);
    const keys = new KeyUseFixture();
    onTestFinished(() => keys.close());
    keys.policy = state.policy;
    const services = operatorServicesOf(keys, { budgets: survey });
    const ask = (request: object) =>
      callAdmin(services, 'ListBudgets', request, { caller: callerOf(id('owner/shop')) });
    expect(await ask({ limit: 1 })).toMatchObject({ counters: [{ limit: 'shop.signs' }], omitted: 0 });
    const foreign = await failureOf(ask({ name: 'bank.signs' }));
    expect(foreign.message).toBe((await failureOf(ask({ name: 'shop.unknown' }))).message);
  });
});

describe('low budgets', () => {
  const WILDCARDS = { workloads: [id('app/api'), id('jobs/*')], keys: ['app/*'] };

  it.each([
    ['a key below 80%', LIFE, 'app/k', 79, 0],
    ['a key at 80%', LIFE, 'app/k', 80, 1],
    ['an exhausted key', LIFE, 'app/k', 100, 1],
    ['a retired key', LIFE, 'app/retired', 100, 0],
    ['a key that has left the rule', LIFE, 'other/k', 100, 0],
    ['a budget that is meant to be used up', { ...LIFE, max: 1 }, 'app/k', 1, 0],
    ['a whole rule', { ...LIFE, by: 'rule' }, '', 90, 1],
    ['a named workload', { ...LIFE, by: 'workload' }, id('app/api'), 90, 1],
    ['a named workload and its key', { ...LIFE, by: 'workload-and-key' }, `${id('app/api')} app/k`, 90, 1],
    ['one of many jobs', { ...LIFE, by: 'workload' }, id('jobs/7'), 100, 0],
  ])('%s', async (_, limit, subject, used, count) => {
    const { survey, use } = open(limited(limit, WILDCARDS));
    use(subject, used);
    expect((await survey.low(10)).counters).toHaveLength(count);
  });

  it('exclude a dry run', async () => {
    const { survey, use } = open(limited(LIFE, { mode: 'observe', until: '2027-04-12T00:00:00Z' }));
    use('app/k', 100);
    expect((await survey.low(10)).counters).toHaveLength(0);
  });

  it.each([
    [85, '04-10T12:00', 1],
    [85, '04-29T12:00', 0],
    [100, '04-30T21:59', 1],
    [100, '04-30T22:01', 0],
  ])('follow the pace of a month: %i used at %s', async (used, time, count) => {
    const { survey, use, state } = open(limited(MONTH));
    use('app/k', used);
    state.now = Date.parse(`2027-${time}Z`);
    expect((await survey.low(10)).counters).toHaveLength(count);
  });
});

describe('a small budget whose count was lost', () => {
  const SMALL = { ...MONTH, max: 3 };
  const EMERGENCY = { emergency: true };
  const BRIDGED = { 'not-before': '2027-04-30T22:00:00Z' };
  const QUORUM = { approvals: 1, of: 'treasury', within: '15m' };

  it.each([
    ['an emergency rule', SMALL, EMERGENCY, 1],
    ['an emergency rule with one use in its life', { ...LIFE, max: 1 }, EMERGENCY, 1],
    ['an emergency rule with a quorum', SMALL, { ...EMERGENCY, quorum: QUORUM }, 1],
    ['an emergency quorum', SMALL, { quorum: { ...QUORUM, emergency: true } }, 1],
    ['an emergency rule that starts with the next period', SMALL, { ...EMERGENCY, ...BRIDGED }, 0],
    ['an ordinary rule', SMALL, {}, 0],
    ['an ordinary quorum', SMALL, { quorum: QUORUM }, 0],
  ])('of %s', async (_, limit, more, count) => {
    const { survey, lose } = open(limited(limit, more));
    lose();
    expect((await survey.low(10)).counters).toHaveLength(count);
  });

  it.each([
    [{}, 1],
    [BRIDGED, 0],
  ])('follows the emergency rule that shares it with an ordinary rule (%o)', async (dates, count) => {
    const rules = [
      ruleOf('app', { id: 'ordinary', limits: ['shared'] }),
      ruleOf('app', { id: 'hotfix', limits: ['shared'], ...EMERGENCY, ...dates }),
    ];
    const { survey, lose } = open(file({ limits: { shared: SMALL }, rules }));
    lose();
    expect((await survey.low(10)).counters).toHaveLength(count);
  });

  it('is not mistaken for one that emergencies have used up', async () => {
    const { survey, use } = open(limited(SMALL, EMERGENCY));
    use('app/k', 3);
    expect((await survey.low(10)).counters).toEqual([]);
  });

  it('comes before exhausted counters, which would hide its alarm', async () => {
    const rules = [
      ruleOf('app', { id: 'ordinary', limits: [LIFE] }),
      ruleOf('app', { id: 'hotfix', limits: [{ ...LIFE, max: 1 }], ...EMERGENCY }),
    ];
    const { survey, use, lose, state } = open(file({ rules }));
    use('app/k', 100);
    lose(state.policy.budgets()[1].limit.id);
    expect((await survey.low(1)).counters).toMatchObject([{ limit: 'hotfix', isLost: true }]);
  });
});
