import { afterEach, beforeEach, expect, test } from 'vitest';
import {
  ABSENCE,
  activation,
  approvalRow,
  beginAbsence,
  keyRow,
  switchedStore,
} from '../../../test/fakes/cluster/absences.ts';
import { AbsenceRows } from '../tables/absence-rows.ts';
import { ActivationRows } from '../tables/activation-rows.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { BearerRows } from '../tables/bearer-rows.ts';
import { BudgetRows } from '../tables/budget-rows.ts';
import { DestructionRows } from '../tables/destruction-rows.ts';
import { EncryptionRows } from '../tables/encryption-rows.ts';
import { FreezeRows } from '../tables/freeze-rows.ts';
import { GuardRows } from '../tables/guard-rows.ts';
import { KeyRows } from '../tables/key-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { type Claim, WriteRows } from '../tables/writes.ts';
import { type Call, callOf, decodeCall, encodeCall } from './call.ts';
import { resendingOf } from './lost-calls.ts';
import { Replica } from './replica.ts';

let own: Replica;
let cluster: Replica;
beforeEach(() => {
  own = new Replica(switchedStore());
  cluster = new Replica(switchedStore());
});
afterEach(() => {
  for (const { store } of [own, cluster]) store.close();
});

interface Histories {
  readonly common?: readonly Call[];
  readonly lost: readonly Call[];
  /** What the majority does during the absence. */
  readonly later?: readonly Call[];
}

/** Plays the histories, resends the lost calls as the outbox does, and returns the ended absence. */
function merge({ common = [], lost, later = [] }: Histories) {
  for (const call of [...common, ...lost]) own.run(call);
  for (const call of common) cluster.run(call);
  const absences = beginAbsence(cluster.store);
  for (const call of later) cluster.run(call);
  const { calls, losses } = resendingOf(own.store, lost);
  for (const text of new Set(calls.map(encodeCall))) cluster.run(decodeCall(text));
  absences.end('c', [ABSENCE.epoch], losses);
  return absences.all()[0];
}

const BUDGET = { kind: 'budget', counter: 'c', subject: '', amount: 1, max: 9, maxSubjects: 1 } as const;
const WINDOW = { ...BUDGET, kind: 'window', id: 'w', perMs: 1000, spentUpTo: 0, heldUpTo: 0 } as const;
const reserve = (...claims: Claim[]) => callOf(WriteRows, 'reserve', claims, []);
const release = (claim: Claim) => callOf(WriteRows, 'write', [{ kind: 'give-back', claim }]);
const refusal = (claim: Claim) => new WriteRows(cluster.store).reserve([claim], [])?.why;
const freeze = (subject: string, since = '1') => ({ kind: 'key', subject, reason: '', by: 'alice', since });
const states = () => new KeyRows(cluster.store).all().map(({ name, state }) => `${name} ${state}`);
const change = (name: string, from: string, to: string) =>
  callOf(KeyRows, 'changeStates', name, [{ version: 1, from, to }], '');

test('identical lost charges all count, although their rate limit is full, and a released one does not', () => {
  merge({ lost: [reserve(BUDGET, WINDOW), reserve(BUDGET, WINDOW), reserve(BUDGET), release(BUDGET)] });
  expect(new BudgetRows(cluster.store).used('c', '')).toBe(2);
  expect(new AbsenceRows(cluster.store).windowHolds()[0]?.windows).toEqual([{ counter: 'c', forMs: 21_000 }]);
});

test('a calendar period that was used and closed in lost records stays closed', () => {
  const inMonth = (month: string) => ({ ...BUDGET, counter: `r/0@2026-${month}` });
  merge({ lost: [reserve(inMonth('01')), reserve(inMonth('02'))] });
  expect([refusal(inMonth('01')), refusal(inMonth('02'))]).toEqual(['used-up', undefined]);
});

test.each([
  ['unique', { kind: 'unique', hash: Buffer.of(7), maxValues: 9 }, 'other-content'],
  ['monotonic', { kind: 'monotonic', value: 7n, signed: undefined }, 'not-higher'],
] as const)('a %s value belongs to the content that was signed in lost records', (_, value, why) => {
  const claim = (content: string) => ({ ...value, guard: 'g', key: 'k', content: Buffer.from(content) });
  const [first, signed] = [claim('released'), claim('signed')];
  merge({ common: [reserve(first)], lost: [release(first), reserve(signed), reserve(claim('refused'))] });
  cluster.run(release(signed));
  expect([refusal(first), refusal(claim('refused')), refusal(signed)]).toEqual([why, why, undefined]);
});

test('a lost value is added, and a lost value that was released is not', () => {
  const claim = (n: number) =>
    ({
      kind: 'unique',
      hash: Buffer.of(n),
      maxValues: 9,
      guard: 'g',
      key: 'k',
      content: Buffer.of(),
    }) as const;
  merge({ lost: [reserve(claim(1)), reserve(claim(2)), release(claim(2))] });
  expect([1, 2].map((n) => new GuardRows(cluster.store).has(claim(n)))).toEqual([true, false]);
});

test('a retry cannot reuse a reservation that was released in lost records', () => {
  const row = { subject: 's', id: Buffer.of(1), digest: Buffer.of(), at: 0, body: '{}', result: null };
  merge({
    common: [callOf(RequestRows, 'put', row)],
    lost: [callOf(WriteRows, 'write', [{ kind: 'remove-request', subject: 's', id: row.id }])],
  });
  expect(new RequestRows(cluster.store).find('s', row.id)).toBeUndefined();
});

test('lost uses void their approval, and lost bindings and encryptions count', () => {
  const use = { approval: 'used', number: 1, uses: 2, at: 1, writes: [], notice: undefined };
  const token = { digest: 'd', holder: 'h', pod: '', at: 0, expires: 9, rebindsPerHour: 0 };
  const block = callOf(EncryptionRows, 'reserve', 'k', 1, 10, 99);
  merge({
    common: ['used', 'unused'].map((id) => callOf(ApprovalRows, 'insert', approvalRow(id), undefined)),
    lost: [
      callOf(SharedApprovalRows, 'takeUse', use),
      callOf(BearerRows, 'bind', [[token]], 0),
      block,
      block,
    ],
  });
  const { store } = cluster;
  expect(['used', 'unused'].map((id) => new ApprovalRows(store).find(id)?.state)).toEqual([
    'expired',
    'open',
  ]);
  expect(new BearerRows(store).last('d')?.holder).toBe('h');
  expect(new EncryptionRows(store).reserved('k', 1)).toBe(20);
});

test('lost freezes return unless they were lifted, and lost unfreezes and resumptions are only reported', () => {
  const absence = merge({
    common: [callOf(FreezeRows, 'put', freeze('old')), callOf(KeyRows, 'insert', keyRow('k', 'suspended'))],
    lost: [
      callOf(FreezeRows, 'put', freeze('kept')),
      callOf(FreezeRows, 'put', freeze('lifted')),
      callOf(FreezeRows, 'remove', freeze('lifted')),
      callOf(FreezeRows, 'remove', freeze('old')),
      change('k', 'suspended', 'active'),
    ],
  });
  expect(new FreezeRows(cluster.store).all().map(({ subject }) => subject)).toEqual(['kept', 'old']);
  expect([states(), absence?.dropped]).toEqual([['k suspended'], ['freezes.remove', 'keys.changeStates']]);
});

test('the lost suspension of a deactivated version returns, unless it was resumed', () => {
  const suspend = (name: string) =>
    callOf(KeyRows, 'restrict', name, 1, 'suspended-deactivated', '2026-01-01T00:00:00.000Z');
  merge({
    common: ['kept', 'lifted'].map((name) => callOf(KeyRows, 'insert', keyRow(name, 'deactivated'))),
    lost: [suspend('kept'), suspend('lifted'), change('lifted', 'suspended-deactivated', 'deactivated')],
  });
  expect(states()).toEqual(['kept suspended', 'lifted deactivated']);
});

test('a lost cut-off returns beside a later one, and does not replace it', () => {
  const cutOff = (day: string) => ({
    ...freeze(`spiffe://example.org/api@2026-01-${day}T00:00:00.000Z`, day),
    kind: 'cut-off',
  });
  merge({
    lost: [callOf(FreezeRows, 'put', cutOff('01'))],
    common: [callOf(FreezeRows, 'put', cutOff('02'))],
  });
  expect(new FreezeRows(cluster.store).all()).toEqual([cutOff('01'), cutOff('02')]);
});

test('lost keys and cancellations return, a later compromise stays, and a lost destruction waits anew', () => {
  const plan = { key: 'doomed', version: 1, dueAt: 0, abandoned: 0, done: [], by: '', reason: '' };
  const before = [
    keyRow('doomed', 'deactivated'),
    keyRow('next', 'pre-activation'),
    keyRow('saved', 'destroy-scheduled'),
  ];
  const absence = merge({
    common: before.map((row) => callOf(KeyRows, 'insert', row)),
    lost: [
      callOf(KeyRows, 'insert', keyRow('new', 'active')),
      change('next', 'pre-activation', 'active'),
      change('saved', 'destroy-scheduled', 'deactivated'),
      change('doomed', 'deactivated', 'destroy-scheduled'),
      callOf(DestructionRows, 'put', plan),
    ],
    later: [callOf(KeyRows, 'restrict', 'next', 1, 'compromised', 'now')],
  });
  expect(states()).toEqual([
    'doomed destroy-scheduled',
    'new active',
    'next compromised',
    'saved deactivated',
  ]);
  expect([new DestructionRows(cluster.store).all(), absence?.dropped]).toEqual([[], []]);
});

test('a key that lost a race in the lost records is not resent, because its objects are gone', () => {
  new KeyRows(own.store).insert(keyRow('k', 'active', 'winner'));
  expect(resendingOf(own.store, [callOf(KeyRows, 'insert', keyRow('k', 'active', 'loser'))]).calls).toEqual(
    [],
  );
});

test.each([
  ['are merged if the policy has not changed since', [], 'at-once 3', ''],
  ['never replace a later one, and are reported', [activation(2, 'narrower')], 'narrower 2', 'at-once 3'],
])('lost policy changes %s', (_, later, active, lostPolicy) => {
  const activate = (next: ReturnType<typeof activation>) => callOf(ActivationRows, 'change', next);
  const absence = merge({
    common: [activate(activation(1, 'founded'))],
    lost: [2, 3].map((number) => activate(activation(number, 'at-once'))),
    later: later.map(activate),
  });
  const policy = new ActivationRows(cluster.store);
  expect(policy.from(policy.number())[0]?.inForce.hash).toBe(active);
  expect(absence).toMatchObject({ lostPolicy, awaitsPolicy: lostPolicy !== '' });
  policy.change(activation(policy.number() + 1, 'narrower'));
  expect(new AbsenceRows(cluster.store).all()[0]?.awaitsPolicy).toBe(false);
});
