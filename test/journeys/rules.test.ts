// @module-tag slow

/**
 * A security team writes three ordinary rules for a production cluster: one approval from each of two teams, a monthly
 * budget that two rules share, and business hours in two zones. They hold through next March, in which both zones change
 * to daylight saving time, and through failovers and the month's end. The tests build on each other.
 */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { Postgres } from '../fakes/cluster/postgres.ts';
import { eventually, spiffeId } from './harness/site.ts';
import { Cluster } from './years/cluster.ts';
import type { Member } from './years/member.ts';

const GROUPS = { security: ['sam', 'pat'], engineering: ['eve', 'pat'] };
const PEOPLE = ['sam', 'eve', 'pat'];
const THIS_YEAR = new Date().getUTCFullYear();
const YEAR = Date.now() < Date.UTC(THIS_YEAR, 1, 27) ? THIS_YEAR : THIS_YEAR + 1;

const opened = new AsyncDisposableStack();
let postgres: Postgres;
let cluster: Cluster;
let east: Member;
let west: Member;

/** Returns the first Wednesday on or after a day of the journey's March, as `MM-DD`. */
function wednesdayFrom(day: number): string {
  const weekday = new Date(Date.UTC(YEAR, 2, day)).getUTCDay();
  return new Date(Date.UTC(YEAR, 2, day + ((10 - weekday) % 7))).toISOString().slice(5, 10);
}

/** Moves both brokers to a time in UTC. */
async function passUntil(date: string, time: string): Promise<void> {
  const seconds = Math.round((Date.parse(`${YEAR}-${date}T${time}:00Z`) - cluster.now().getTime()) / 1000);
  expect(seconds).toBeGreaterThan(0);
  cluster.pass(seconds);
  await cluster.ready();
}

/** Returns `signed`, or the error. */
async function sign(member: Member, key: string, as = 'orders', file = '/etc/os-release') {
  const { code, err } = await member.attempt(`sign ${key} ${file} --as ${as} --timeout 60 --json`);
  return code === 0 ? 'signed' : JSON.parse(err).error;
}

const approve = (member: Member, id: string, name: string) =>
  member.run(`approvals approve ${id} --ssh-key ${member.site.path(`${name}.key`)} --yes --as ${name}`);

async function createKeys(member: Member): Promise<void> {
  for (const key of ['release/code', 'release/packages', 'support/letters']) {
    await member.run(`keys create ${key} --purpose sign --algorithm ES256`);
  }
}

function rules() {
  const signing = (id: string, workload: string, key: string, terms: object) => ({
    id,
    workloads: [spiffeId(workload)],
    keys: [key],
    operations: ['sign'],
    ...terms,
  });
  const hours = (zone: string) => ({ days: 'mon-fri', from: '09:00', to: '17:00', zone });
  const all = Object.keys(GROUPS).map((group) => ({ approvals: 1, of: group }));
  return [
    signing('two-teams', 'orders', 'release/code', { quorum: { all, within: '1h' } }),
    signing('packages-by-orders', 'orders', 'release/packages', { limits: ['packages-month'] }),
    signing('packages-by-lead', 'lead', 'release/packages', { limits: ['packages-month'] }),
    signing('business-hours', 'orders', 'support/letters', {
      windows: [hours('Europe/Berlin'), hours('America/New_York')],
    }),
  ];
}

beforeAll(async () => {
  postgres = opened.use(await Postgres.start('synchronous'));
  cluster = await Cluster.create(opened, createKeys, postgres);
  ({ east, west } = cluster);
  for (const name of PEOPLE) {
    await east.site.run(`ssh-keygen -q -t ed25519 -N '' -f ${name}.key`);
    west.site.write(`${name}.key`, east.site.read(`${name}.key`));
    await cluster.atEach((member) => member.local(`client add ${name} --spiffe-id ${spiffeId(name)}`));
  }
});
afterAll(() => opened.disposeAsync());

it('activates the rules while a member of this release is stopped', async () => {
  await west.site.stop();
  east.site.editPolicy((policy) => {
    policy.groups = GROUPS;
    policy.approvers = PEOPLE.map((id) => ({
      id,
      spiffeId: spiffeId(id),
      keys: [{ method: 'sshsig', publicKey: east.site.read(`${id}.key.pub`).toString().trim() }],
    }));
    policy.limits = { 'packages-month': { max: 3, per: 'month', zone: 'Europe/Berlin', by: 'key' } };
    policy.rules = rules();
  });
  expect(await east.local('policy check /etc/lastmile/policy.yaml')).not.toContain('warning');
  const [activate] = /policy activate --hash \S+/.exec(await east.run('policy propose --reason agreed'));
  const { code, err } = await east.attempt(`${activate} --at-once --reason agreed --timeout 60`);
  expect([code, err]).toEqual([5, expect.stringContaining('applied, but 1 of 2 brokers did not confirm')]);
  await west.site.start();
  await cluster.ready();
  // Only identities with access are renewed.
  await cluster.atEach((member) => member.run('ca renew --days 450'));
});

it('signs a release only with a vote from each team, cast at either broker', async () => {
  const { metadata } = await sign(east, 'release/code');
  expect(metadata.open_seats.split(',').sort()).toEqual(['engineering:1', 'security:1']);
  // A member of both teams fills one seat, and it need not be the first.
  await approve(east, metadata.approval, 'pat');
  expect(await sign(west, 'release/code')).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  await approve(west, metadata.approval, 'sam');
  expect(await sign(west, 'release/code')).toBe('signed');
  expect(await sign(east, 'release/code')).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
});

it.each([
  ['in winter', 1, false, true],
  ['when only New York has daylight saving time', 15, false, false],
])('keeps business hours %s', async (_, day, isOpenEarly, isOpenLate) => {
  for (const [time, isOpen] of [
    ['07:30', isOpenEarly],
    ['12:00', true],
    ['21:30', isOpenLate],
  ] as const) {
    await passUntil(wednesdayFrom(day), time);
    const outcome = await sign(west, 'support/letters');
    expect(outcome.reason ?? outcome, time).toBe(isOpen ? 'signed' : 'POLICY_DENIED');
  }
});

const exhausted = {
  reason: 'RATE_LIMITED',
  metadata: { limit: 'packages-month' },
  message: expect.stringContaining('1 April'),
};

it('counts both rules and both brokers against one monthly budget', async () => {
  expect(await sign(east, 'release/packages', 'orders')).toBe('signed');
  expect(await sign(west, 'release/packages', 'lead')).toBe('signed');
  expect((await east.json('policy limits')).limits).toMatchObject([
    { limit: 'packages-month', max: 3, used: 2, left: 1 },
  ]);
});

it('loses no count when the database fails over', async () => {
  await postgres.promote();
  await cluster.ready();
  await eventually(async () => expect(await sign(west, 'release/packages')).toBe('signed'));
  expect(await sign(east, 'release/packages', 'lead')).toMatchObject(exhausted);
});

it("keeps the budget exhausted until the month's last minutes in Berlin, although a broker dies", async () => {
  await passUntil('03-31', '21:45');
  await east.site.stop('SIGKILL');
  expect(await sign(west, 'release/packages')).toMatchObject(exhausted);
  await east.site.start();
  await cluster.ready();
  expect(await sign(east, 'release/packages')).toMatchObject(exhausted);
});

it('has a whole budget in April, and no more', async () => {
  await passUntil('03-31', '22:05');
  for (const member of [east, west, east]) expect(await sign(member, 'release/packages')).toBe('signed');
  expect(await sign(west, 'release/packages')).toMatchObject({
    reason: 'RATE_LIMITED',
    message: expect.stringContaining('1 May'),
  });
});

it('keeps business hours in summer', async () => {
  await passUntil(wednesdayFrom(32), '07:30');
  expect(await sign(east, 'support/letters')).toBe('signed');
  await passUntil(wednesdayFrom(32), '21:30');
  expect(await sign(east, 'support/letters')).toMatchObject({ reason: 'POLICY_DENIED' });
});

it('has logs that verify, with the votes behind the release', async () => {
  for (const member of cluster.members) {
    await member.run('audit verifier-key --out pinned.vkey');
    expect(await member.run('audit verify --verifier-key @pinned.vkey')).toMatch(/result: +valid/);
  }
});
