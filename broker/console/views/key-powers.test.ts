// @module-tag heavy

import { describe, expect, it } from 'vitest';
import {
  API,
  approver,
  id,
  KEY,
  openSite,
  PEOPLE,
  partsOf,
  quorum,
  ROOT,
  role,
  rule,
} from '../../../test/fakes/policy/access-site.ts';
import { plainText } from '../../evidence/document/builders.ts';

const WEB = id('web');
const DAILY = { max: 2, per: '1d', by: 'workload' };
const NIGHT = [{ from: '01:00', to: '02:00', zone: 'UTC' }];
const PAST = '2020-01-01T00:00:00Z';
const FUTURE = '2099-01-01T00:00:00Z';
const REMOVAL = { id: 'removal', methods: ['Admin.DestroyKeyVersion'], quorum: quorum(2) };
const TENANTS = [{ id: 'pay', prefix: 'pay', owners: [id('owner')], workloads: [id('pay/*')] }];

const counter = (more = {}) => ({
  limit: 'r',
  subject: API,
  ...DAILY,
  unit: 'calls',
  used: 2,
  left: 0,
  resetsAt: '2099-01-02T03:04:05.000Z',
  ...more,
});

async function rowOf(site, name = 'r'): Promise<string> {
  const { sections } = await site.show();
  const [{ rows }] = sections.find(({ title }) => title === 'Rules').blocks;
  return rows.map((row) => row.map(plainText).join(' | ')).find((row) => row.startsWith(`${name} |`));
}

async function expectBlocked(site, why: string): Promise<void> {
  expect(await rowOf(site)).toMatch(new RegExp(`^r \\| blocked .*${why}`));
  expect(partsOf(await site.show()).filter(({ tone }) => tone === 'good')).toEqual([]);
  expect(await site.opening()).not.toMatch(/\d workloads? can use/);
}

describe('who can use a key', () => {
  it('opens its page, and a rule shows its `when`', async () => {
    const when = 'request.bytes < 100';
    const site = await openSite({ rules: [rule('r', { when, quorum: quorum(1) })] });
    expect(await site.opening()).toMatch(
      /^1 workload can use pay\/k now, only with approval\..*\/api.*\nIts use can be approved by ann, bob\./,
    );
    expect(await rowOf(site)).toMatch(
      /allow with approval.*needs 1 approval of managers.*when request.bytes < 100/,
    );
  });

  it.each([
    ['workload', API, 'the workload is frozen'],
    ['trust-domain', 'example.org', 'the trust-domain is frozen'],
    ['key', KEY, 'the key is frozen'],
    ['rule', 'r', 'the rule is frozen'],
    ['approver', 'ann', 'too many approvers are frozen'],
    ['workload', id('bob'), 'too many approvers are frozen'],
  ])('is nobody after a freeze of the %s %s', async (kind, subject, why) => {
    const site = await openSite({ rules: [rule('r', { quorum: quorum(2) })] });
    await site.freeze(kind, subject);
    await expectBlocked(site, why);
  });

  it('names no approver of a quorum that cannot be met', async () => {
    const site = await openSite({ rules: [rule('r', { quorum: quorum(2) })] });
    await site.freeze('approver', 'ann');
    expect(await site.opening()).toContain('\nThe quorum of r cannot be met. Frozen: ann.\n');
  });

  it.each([
    ['a closed window', [rule('r', { windows: NIGHT })], 'closed at this time'],
    ['a rule that has not begun', [rule('r', { 'not-before': FUTURE })], 'closed at this time'],
    ['an expired rule', [rule('r', { 'not-after': PAST })], 'the rule has expired'],
    ['a deny rule', [rule('r'), rule('no', { effect: 'deny' })], 'no denies it'],
    [
      'a change freeze',
      [rule('r'), rule('no', { effect: 'deny', 'not-before': PAST })],
      'no denies it at this time',
    ],
  ])('is nobody under %s', async (_, rules, why) => {
    await expectBlocked(await openSite({ rules }), why);
  });

  it('is nobody while its version is suspended or held', async () => {
    const site = await openSite({ rules: [rule('r')] });
    const [sign, verify] = site.state.abilities;
    site.state.abilities = [{ ...sign, held: true }];
    await expectBlocked(site, 'held since a restore');
    for (const abilities of [[verify], []]) {
      site.state.abilities = abilities;
      await expectBlocked(site, 'no version of the key can do sign');
    }
  });

  it('says so if the key only verifies', async () => {
    const site = await openSite({ rules: [rule('r', { operations: ['sign', 'verify'] })] });
    site.state.abilities.shift();
    expect(await site.opening()).toMatch(/^1 workload can use pay\/k now, but only for verify,/);
    expect(await rowOf(site)).toMatch(/^r \| partly blocked/);
  });

  it.each([
    [[API, WEB], /partly blocked .*\/api blocked, \S+web \|/],
    [[id('app/*')], /partly blocked \S+api is frozen/],
  ])('marks the frozen one among %j', async (workloads, row) => {
    const site = await openSite({ rules: [rule('r', { workloads })] });
    await site.freeze('workload', API);
    expect(await rowOf(site)).toMatch(row);
  });

  it("is not known to a role that may not read the policy, and is never 'nobody'", async () => {
    const site = await openSite({ rules: [rule('r')] });
    site.state.denied.push('GetAccess');
    site.state.usedUp.counters = [counter()];
    expect(await site.opening()).toMatch(
      /^It is not known who can use, approve or destroy.*\nThe limit r .* is used up/,
    );
  });
});

describe('a limit that is used up', () => {
  const limited = (limit = DAILY, more = {}) =>
    openSite({ rules: [rule('r', { limits: [limit], ...more })] });

  it.each([
    ['workload', API, API],
    ['key', KEY, KEY],
    ['workload-and-key', `${API} ${KEY}`, `${API} with ${KEY}`],
    ['trust-domain', 'example.org', 'example.org'],
    ['rule', '', 'everybody under it'],
  ])('by %s blocks the rule, and says for whom and until when', async (by, subject, whom) => {
    const site = await limited({ ...DAILY, by });
    expect(await site.opening()).toContain('No limit is used up.');
    site.state.usedUp.counters = [counter({ by, subject })];
    expect(await site.opening()).toContain(
      `The limit r (2 per 1d) is used up for ${whom} until 2099-01-02 03:04:05 UTC.`,
    );
    await expectBlocked(site, 'the limit r is used up');
  });

  it('blocks neither another workload, nor the rest of a wildcard, nor a rule with another limit', async () => {
    const site = await limited(DAILY, { workloads: [API, WEB, id('jobs/*')] });
    site.state.usedUp.counters = [
      counter(),
      counter({ subject: id('jobs/7') }),
      counter({ limit: 'x', subject: WEB }),
    ];
    expect(await site.opening()).toMatch(
      /^1 workload and the matches of 1 wildcard can use .*Blocked at present: 1 workload/,
    );
    expect(await site.text()).toMatch(/Limits that are used up.*jobs\/7/s);
  });

  it("of the platform also blocks a tenant's rule", async () => {
    const workloads = [id('pay/api')];
    const site = await openSite({
      tenants: TENANTS,
      rules: [rule('r', { workloads, limits: [{ ...DAILY, by: 'key' }] })],
      tenantFile: { rules: [rule('pay.own', { workloads })] },
    });
    site.state.usedUp.counters = [counter({ by: 'key', subject: KEY })];
    expect(await rowOf(site, 'pay.own')).toMatch(/blocked the limit r is used up/);
  });

  it.each([
    ['a role without the method', (state) => state.denied.push('ListBudgets')],
    ['a broker that ignores the question', (state) => Object.assign(state.usedUp, { usedUp: false })],
    ['a stale replica', (state) => Object.assign(state.usedUp, { isStale: true })],
    ["a tenant's view", (state) => Object.assign(state.usedUp, { scoped: true })],
  ])('is not ruled out by %s', async (_, change) => {
    const site = await limited();
    change(site.state);
    expect(await site.opening()).toContain('It is not known whether a limit is used up');
  });
});

it('says on the first screen who can destroy a key, with whose approval, and who is blocked', async () => {
  const roles = [role('op', 'Admin.GetKey', 'Admin.DestroyKeyVersion'), role('ed', 'Admin.ActivatePolicy')];
  const site = await openSite({ rules: [rule('r')], roles });
  expect(await site.opening()).toContain(
    `It can be destroyed by ${ROOT}, ${id('op')}, without approval. ${id('ed')} can gain that power by changing the policy.`,
  );
  await site.activate({ rules: [rule('r')], roles, lifecycle: [REMOVAL] });
  await site.freeze('workload', id('op'));
  expect(await site.opening()).toContain(
    `destroyed by ${ROOT}, with approval by ann, bob. Frozen: ${id('op')}.`,
  );
  await site.freeze('approver', 'bob');
  expect(await site.opening()).toContain(
    'can only request its destruction. The quorum of removal cannot be met.',
  );
});

describe("the last change of a key's access", () => {
  const guarded = rule('r', {
    quorum: quorum(1),
    limits: ['month'],
    windows: [{ ...NIGHT[0], except: ['off'] }],
  });
  const foreign = rule('x', { keys: ['other/k'], quorum: quorum(1, 'others'), limits: ['day'] });
  const budget = (per: string, max = 5) => ({ max, per, zone: 'UTC', by: 'key' });
  const BASE = {
    rules: [guarded, foreign],
    roles: [role('op', 'Admin.DestroyKeyVersion'), role('reader', 'Audit.*')],
    limits: { month: budget('month'), day: budget('day') },
    calendars: { off: ['12-25'], other: ['01-01'] },
  };
  const withRule = (...rules) => ({ rules: [...BASE.rules, ...rules] });
  const joined = (name: string) => ({
    roles: BASE.roles.map((one) => (one.id === name ? { ...one, members: [...one.members, WEB] } : one)),
  });
  const renamed = (name: string) => ({
    approvers: PEOPLE.approvers.map((one) => (one.id === name ? approver(name, { spiffeId: WEB }) : one)),
  });
  const leafOf = async (site, address?) =>
    partsOf((await site.show(address)).sections[0]).find((one) => 'leaf' in one)?.leaf;

  it.each([
    ['a rule with a wildcard', withRule(rule('new', { workloads: [WEB], keys: ['pay/*'] })), true],
    [
      'a deny rule',
      withRule(rule('no', { effect: 'deny', operations: ['all'], keys: ['**'], workloads: [WEB] })),
      true,
    ],
    ['a removed rule', { rules: [foreign], limits: { day: BASE.limits.day } }, true],
    ['a rule that moved to another key', { rules: [{ ...guarded, keys: ['third/k'] }, foreign] }, true],
    ['a named limit', { limits: { ...BASE.limits, month: budget('month', 9) } }, true],
    ['a calendar', { calendars: { ...BASE.calendars, off: ['12-26'] } }, true],
    ['a member of its quorum', { groups: { ...PEOPLE.groups, managers: ['ann'] } }, true],
    ["an approver's name", renamed('bob'), true],
    ['a member of a role that destroys', joined('op'), true],
    ['a removed role that destroys', { roles: [BASE.roles[1]] }, true],
    ['a role that gains a method', { roles: [BASE.roles[0], role('reader', 'Audit.*', 'Admin.*')] }, true],
    ['a role that loses the method', { roles: [role('op', 'Admin.GetKey'), BASE.roles[1]] }, true],
    ['a lifecycle rule', { lifecycle: [REMOVAL] }, true],
    ['governance', { governance: quorum(2) }, true],
    ['a tenant', { tenants: TENANTS, tenantFile: {} }, true],
    ['a waiting period', { keys: [{ id: 'all', keys: ['pay/*'], destroyAfter: '1d' }] }, true],
    ["another key's rule", withRule(rule('new', { keys: ['other/j'] })), false],
    ['a further key in its rule', { rules: [{ ...guarded, keys: [KEY, 'third/k'] }, foreign] }, false],
    ['a description', { rules: [{ ...guarded, description: 'why' }, foreign] }, false],
    [
      'a rule for another purpose',
      withRule(rule('new', { keys: ['pay/*'], operations: ['encrypt'] })),
      false,
    ],
    ['another limit', { limits: { ...BASE.limits, day: budget('day', 9) } }, false],
    ['another calendar', { calendars: { ...BASE.calendars, other: ['01-02'] } }, false],
    ['a member of another quorum', { groups: { ...PEOPLE.groups, others: ['cy', 'ann'] } }, false],
    ["another approver's name", renamed('cy'), false],
    ['a new auditor', joined('reader'), false],
    ["another key's lifecycle rule", { lifecycle: [{ ...REMOVAL, keys: ['other/k'] }] }, false],
  ])('%s', async (_, change, isAffected) => {
    const site = await openSite(BASE);
    const leaf = await site.activate({ ...BASE, ...change });
    expect(await leafOf(site)).toBe(isAffected ? leaf : site.firstLeaf);
  });

  it.each([
    ['key', KEY, true],
    ['rule', 'r', true],
    ['workload', API, true],
    ['approver', 'bob', true],
    ['workload', id('op'), true],
    ['key', 'other/k', false],
    ['rule', 'x', false],
    ['workload', WEB, false],
    ['approver', 'cy', false],
  ])('the freeze of the %s %s', async (kind, subject, isAffected) => {
    const site = await openSite(BASE);
    const leaf = await site.freeze(kind, subject);
    expect(await leafOf(site)).toBe(isAffected ? leaf : site.firstLeaf);
  });

  it.each([
    [
      'a deny rule with a window',
      { rules: [...BASE.rules, rule('no', { effect: 'deny', keys: ['*/k'], windows: NIGHT })] },
    ],
    [
      'a rule that another one repeats',
      { rules: [rule('r'), rule('same')], limits: {} },
      { rules: [rule('r')], limits: {} },
    ],
    ['a waiting period', { keys: [{ id: 'all', keys: ['pay/*'], destroyAfter: '1d' }] }],
  ])('may be the removal of %s', async (_, before, after = {}) => {
    const site = await openSite({ ...BASE, ...before });
    const leaf = await site.activate({ ...BASE, ...after });
    expect(await leafOf(site)).toBe(leaf);
  });

  it('may be a new administrator, or the suspension of the key, but not a restart', async () => {
    const site = await openSite(BASE);
    const leaf = await site.start('b', ROOT, WEB);
    await site.start('b', ROOT, WEB);
    expect(await site.opening()).toContain(
      `(#${leaf}), by an unknown author of the files: ${WEB} became an administrator`,
    );
    const detail = { settings: { version: 1, state: 'suspended' } };
    await site.append({
      kind: 'method',
      operation: 'Admin.SuspendKeyVersion',
      subject: ROOT,
      key: KEY,
      detail,
    });
    expect(await leafOf(site)).toBe(leaf);
    site.state.abilities = [];
    expect(await site.opening()).toContain(`by ${ROOT}: pay/k@1 became suspended`);
  });

  it('has its author and approvers whatever the period, and reads no policy for the changes of other keys', async () => {
    const site = await openSite(BASE);
    const vote = {
      kind: 'approval',
      operation: 'Approvals.Approve',
      detail: { approval: 'a1', approver: 'ann' },
    };
    const approval = { id: 'a1', votes: [await site.append(vote)] };
    const rules = [...BASE.rules, rule('web', { workloads: [WEB] })];
    const leaf = await site.activate({ ...BASE, rules }, { by: id('kim'), approval });
    site.clock.jump(90 * 86_400_000);
    for (let i = 0; i < 5; i++) {
      rules.push(rule(`other${i}`, { keys: [`other/${i}`] }));
      await site.activate({ ...BASE, rules });
    }
    await site.activate({ ...BASE, rules: rules.slice(0, -1) });
    expect(await site.opening(`/key?name=${KEY}&period=6h`)).toMatch(
      new RegExp(`last changed on 2026-03-.*#${leaf}.*by \\S+kim, approved by ann: the rule web was added`),
    );
    expect(site.state.reads).toBe(2);
  });

  it('is found in the texts if its audit entry is cut, and is uncertain without them', async () => {
    const site = await openSite(BASE);
    const cut = { differences: ['rule other added'], furtherDifferences: 9 };
    const leaf = await site.activate({ ...BASE, ...withRule(rule('web', { workloads: [WEB] })) }, cut);
    expect(await site.opening()).toMatch(new RegExp(`access last changed .*#${leaf}`));
    site.texts.clear();
    expect(await site.opening()).toMatch(/may have last changed .*could not be read/);
  });

  it('opens with the most dangerous of its differences, and lists the others', async () => {
    const site = await openSite(BASE);
    const groups = { ...PEOPLE.groups, managers: ['ann'] };
    await site.activate(
      { ...BASE, groups, roles: [...BASE.roles, role('z', 'Admin.DestroyKeyVersion')] },
      { why: 'INC-9' },
    );
    expect(await site.opening()).toMatch(/last changed .*Admin.DestroyKeyVersion|last changed .*destroy/);
    expect(await site.text()).toMatch(/The last change:.*bob left.*its reason: INC-9/s);
  });

  it('says that the history is partial', async () => {
    const site = await openSite(BASE);
    expect(await site.opening()).not.toContain('partial');
    site.state.coverage = { otherOrigins: ['example.org/b'] };
    expect(await site.opening()).toMatch(/history is partial.*example.org\/b/);
  });

  it('is not known if too many later changes must be compared', async () => {
    const site = await openSite({ rules: [rule('r')] });
    for (let i = 0; i <= 50; i++) await site.activate({ rules: [rule('r', { description: `${i}` })] });
    expect(await site.opening()).toContain('It is not known who last changed its access: the search ended');
  });
});
