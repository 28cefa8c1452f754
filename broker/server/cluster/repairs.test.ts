import { afterEach, beforeEach, expect, test } from 'vitest';
import { ABSENCE, keyRow } from '../../../test/fakes/cluster/absences.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { ObjectClaims } from '../../keys/object-claims.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import { repairsOf } from './repairs.ts';

const POLICY = `version: 1
rules:
  - { id: releases, workloads: ["spiffe://example.org/a"], keys: [k], operations: [sign], limits: [{ max: 3, per: life, by: key }] }
  - { id: settles, workloads: ["spiffe://example.org/a"], keys: [j], operations: [sign-jwt], guards: [{ monotonic: request.jwt.seq }] }
`;
const LIMITED = `${POLICY}  - { id: often, workloads: ["spiffe://example.org/a"], keys: [l], operations: [sign], limits: [{ max: 3, per: 1m, by: key }] }\n`;
/** A budget claim for a rule that is no longer in the policy. */
const CLAIM = { kind: 'budget', counter: 'gone/0', subject: '', amount: 1, max: 9, maxSubjects: 1 } as const;
const POOL_KEY = 'dns/pool-es256-000001';
const APPROVAL = {
  id: 'open',
  requestKey: '',
  act: '{}',
  catalogEntry: '',
  quorum: '{}',
  why: '',
  openedAt: 1,
  notAfter: 2,
};

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
beforeEach(async () => {
  all = new MemoryCluster();
  const members = await all.startAll();
  [a, b] = members as [MemoryMember, MemoryMember];
  await portOf(ApprovalRows, b.store).insert(APPROVAL, undefined);
  await portOf(BudgetRows, b.store).take(CLAIM);
  await portOf(KeyRows, b.store).insert(keyRow(POOL_KEY, 'active'));
  await all.stop(members[2]!);
  all.database.restore(all.database.backup());
  for (const member of [a, b]) await once(member, () => member.cluster.awaited().join() === 'c');
});
afterEach(() => all[Symbol.asyncDispose]());

const repairs = (policy: string | null = POLICY) =>
  repairsOf({ ...a, policyText: async () => (policy === null ? undefined : Buffer.from(policy)) });

/** Reads the approval, freeze and budget state at broker b, once it can spend again. */
async function found(): Promise<readonly unknown[]> {
  await once(b, () => b.cluster.writeBlockedReason === undefined);
  return [
    new ApprovalRows(b.store).find('open')?.state,
    new FreezeRows(b.store).all().map(({ subject }) => subject),
    await portOf(BudgetRows, b.store).take(CLAIM),
  ];
}

test("continuing without a lost broker's records expires approvals, exhausts budgets, spends pool keys and freezes rules with replay guards", async () => {
  const usedUp = await repairs().goOnWithout(['c'], false);
  expect(usedUp).toEqual({
    voidApprovals: 1,
    spentRules: ['releases'],
    frozenRules: ['settles'],
    spentPoolKeys: 1,
  });
  expect(await found()).toEqual(['expired', ['settles'], 'used-up']);
  expect(new PoolClaimRows(b.store).find(POOL_KEY)?.state).toBe('spent');
});

test.each([
  ['giving up records stops', false],
  ['`--nothing-lost` does not stop', true],
])('%s the deletion of earlier leftover objects', async (_, isNothingLost) => {
  const claims = new ObjectClaims(b.store, { peers: () => [] });
  const before = claims.losses();
  await repairs().goOnWithout(['c'], isNothingLost);
  await found();
  expect(claims.losses() === before).toBe(isNothingLost);
});

test('the status says what continuing would exhaust, changes nothing, and is silent afterwards', async () => {
  await expectAlarm('cluster-go-on-preview', await repairs().alarms());
  expect(warningsOf(await repairs().alarms())).toEqual([
    expect.stringMatching(
      /would exhaust .*\(releases\).*guards \(settles\).*approvals \(1\).*pool keys \(1\); .*--nothing-lost` .*synchronous/,
    ),
  ]);
  expect(warningsOf(await repairs(null).alarms())).toEqual([expect.stringContaining('use another broker')]);
  await repairs().goOnWithout(['c'], true);
  expect(await found()).toEqual(['open', [], undefined]);
  expect(warningsOf(await repairs().alarms())).toEqual([]);
  await portOf(AbsenceRows, a.store).begin(['c'], ABSENCE);
  expect(warningsOf(await repairs().alarms())).toEqual([expect.stringContaining('rate limits full')]);
});

test('continuing without a lost broker keeps approvals, budgets and rules if the operator declares that no records were lost', async () => {
  await repairs().goOnWithout(['c'], true);
  expect(await found()).toEqual(['open', [], undefined]);
  expect(new PoolClaimRows(b.store).unclaimed()).toEqual([POOL_KEY]);
});

test.each([
  { isNothingLost: false, holds: [{ agedMs: 0, windows: [{ forMs: 80_000 }] }] },
  { isNothingLost: true, holds: [] },
])(
  'continuing after a restore keeps rate limits full, unless nothing is lost ($isNothingLost)',
  async ({ isNothingLost, holds }) => {
    const warnings = warningsOf(await repairs(LIMITED).alarms());
    await repairs(LIMITED).goOnWithout(['c'], isNothingLost);
    await once(b, () => b.cluster.writeBlockedReason === undefined);
    expect(new AbsenceRows(b.store).windowHolds()).toMatchObject(holds);
    expect(b.cluster.hold).toBeUndefined();
    expect(warnings).toEqual([expect.stringContaining('rate limits full')]);
  },
);

test('ending an absence voids only earlier approvals and keeps known rate limits full, also for a removed member', async () => {
  await repairs().goOnWithout(['c'], true);
  await once(b, () => b.cluster.writeBlockedReason === undefined);
  await portOf(AbsenceRows, a.store).begin(['removed'], ABSENCE);
  await portOf(ApprovalRows, a.store).insert({ ...APPROVAL, id: 'later' }, undefined);
  expect(await repairs(LIMITED).goOnWithout(['removed'], false)).toMatchObject({ voidApprovals: 1 });
  expect(['open', 'later'].map((id) => new ApprovalRows(a.store).find(id)?.state)).toEqual([
    'expired',
    'open',
  ]);
  expect(a.cluster.hold).toBeUndefined();
  expect(new AbsenceRows(a.store).windowHolds()).toMatchObject([
    { windows: [{ counter: expect.stringMatching(/^often\//), forMs: 80_000 }] },
  ]);
});

test("refuses to skip lost brokers' records if the operator omits one or names an unknown one, or the active policy is missing", async () => {
  await expect(repairs().goOnWithout([], true)).rejects.toThrow('also waiting for c:');
  await expect(repairs().goOnWithout(['c', 'd'], true)).rejects.toThrow('d is not one of the other brokers');
  await expect(repairs(null).goOnWithout(['c'], false)).rejects.toThrow(
    'does not have the text of the active policy',
  );
  expect(a.cluster.awaited()).toEqual(['c']);
});
