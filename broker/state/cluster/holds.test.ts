import { afterEach, beforeEach, expect, test } from 'vitest';
import {
  ABSENCE,
  activation,
  approvalRow,
  beginAbsence,
  keyRow,
  switchedStore,
} from '../../../test/fakes/cluster/absences.ts';
import { createBearerBinder } from '../../identity/credential/bindings.ts';
import type { Appraisal } from '../../identity/verifier/appraiser.ts';
import { encodeCharges } from '../../keyuse/enforcement/rate-limits/charges.ts';
import { rowOf } from '../../keyuse/idempotency/stored-request.ts';
import type { StateStore } from '../sqlite/database.ts';
import { asPort } from '../sqlite/port.ts';
import { ActivationRows, type Stage } from '../tables/activation-rows.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { BearerRows } from '../tables/bearer-rows.ts';
import { ABSENCE_MARGIN, EncryptionRows } from '../tables/encryption-rows.ts';
import { KeyRows } from '../tables/key-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { type Claim, WriteRows } from '../tables/writes.ts';
import { type Call, callOf } from './call.ts';
import { heldCallFailure } from './holds.ts';
import { holdOf, SHARED_PORTS } from './ports.ts';

let store: StateStore;
beforeEach(() => {
  store = switchedStore();
  new ApprovalRows(store).insert(approvalRow('earlier'), undefined);
  new ActivationRows(store).change(activation(1, 'at-once'));
});
afterEach(() => store.close());

const BUDGET = { kind: 'budget', counter: 'c', subject: '', amount: 1, max: 1, maxSubjects: 1 } as const;
const GUARD = {
  kind: 'monotonic',
  guard: 'g',
  key: 'k',
  value: 1n,
  content: Buffer.of(),
  signed: undefined,
} as const;
const WINDOW = { ...BUDGET, kind: 'window', id: 'w', perMs: 1, spentUpTo: 0, heldUpTo: 0 } as const;
const reserve = (...claims: Claim[]) => callOf(WriteRows, 'reserve', claims, []);
const use = (approval: string) =>
  callOf(SharedApprovalRows, 'takeUse', {
    approval,
    number: 1,
    uses: 1,
    at: 0,
    writes: [],
    notice: undefined,
  });
const uses = (...approvals: string[]) =>
  callOf(
    ApprovalRows,
    'takeUses',
    approvals.map((approval) => ({ approval }) as never),
  );
const change = (from: string, to: string) =>
  callOf(KeyRows, 'changeStates', 'k', [{ version: 1, from, to }], '');

function staging(outcome: Stage['outcome']): Call {
  const staged = activation(2, 'staged').inForce;
  const plan = { steps: [1], holdMs: 0, minRequests: 0, expectsDenials: false };
  const stage = { activation: staged, plan, step: 1, brokers: [], since: '', finding: '', outcome };
  const inForce = outcome === 'completed' ? staged : activation(1, 'at-once').inForce;
  return callOf(ActivationRows, 'change', { number: 2, inForce, stage });
}

/** A changed answer would fork a cluster of two releases. Add each new write, and never move a released one. */
const ALWAYS_WAIT = ['budgets.take', 'guards.take', 'keys.insert', 'poolClaims.take'];
const SOMETIMES_WAIT = [
  'approvals.takeUses',
  'keys.changeStates',
  'policy.change',
  'sharedApprovals.takeUse',
  'writes.reserve',
  'writes.write',
];
const NEVER_WAIT = Object.entries({
  absences: 'begin age end markLost skip',
  acceptedReads: 'put',
  approvals: 'insert open close addVote countVote recount remove prune putNotices removeNotice',
  bearers: 'bind put',
  budgets: 'giveBack spend raise',
  certificates: 'add revoke prune',
  consumers: 'put forget',
  crls: 'put removeBelow',
  destructions: 'put add putDone end endUnlessWanted',
  encryptions: 'reserve addUsed putCount',
  finalLogs: 'addTotals finish',
  format: 'switchOver',
  freezes: 'put putClaim remove',
  gaps: 'accept',
  guards: 'keep add giveBack',
  keys: 'restrict putCompromised addReplica takeOff putLostVersion putSettings',
  keySetAges: 'handOut',
  members: 'change',
  heldKeys: 'replace',
  minDecrypt: 'change',
  plans: 'add pause cancel',
  policy: 'dropTexts putText propose changeAfter found',
  poolClaims: 'release keep spend spendUnclaimed',
  renewalDismissals: 'put remove',
  requests: 'replaceSecret put remove prune',
  rotations: 'begin change end',
  serials:
    'takeTurn endTurn putRefusal unblock putDrain removeDrain putHold beginPlan beginChange endPlan release',
  sharedApprovals: 'publish tally forget',
  tokens: 'putFinding clearFinding',
  windows: 'take giveBack lease prune',
  writes: 'within',
}).flatMap(([port, methods]) => methods.split(' ').map((method) => `${port}.${method}`));

test('every replicated write keeps its answer to whether it waits for an absent member', () => {
  beginAbsence(store);
  const answers = { always: new Set(), sometimes: new Set(), never: new Set() };
  const answerOf = (port: string, method: string) => {
    if (typeof holdOf(port, method) === 'function') return 'sometimes';
    return heldCallFailure(store, { port, method, parameters: [] }) === undefined ? 'never' : 'always';
  };
  for (const [port, { methods }] of Object.entries(SHARED_PORTS)) {
    for (const [method, declaration] of Object.entries(methods)) {
      if (declaration === 'local' || declaration === 'fresh') continue;
      answers[answerOf(port, method)].add(`${port}.${method}`);
    }
  }
  expect(answers).toEqual({
    always: new Set(ALWAYS_WAIT),
    sometimes: new Set(SOMETIMES_WAIT),
    never: new Set(NEVER_WAIT),
  });
});

test.each<[string, Call]>([
  ['a budget', reserve(WINDOW, BUDGET)],
  ['a guard', reserve(GUARD)],
  ['an earlier approval', use('earlier')],
  ['a batch with an earlier approval', uses('later', 'earlier')],
  ['destroying a version at once', change('pre-activation', 'destroyed')],
  ['a new key', callOf(KeyRows, 'insert', keyRow('k', 'active'))],
  ['scheduling a destruction', change('deactivated', 'destroy-scheduled')],
  ['beginning a destruction', change('destroy-scheduled', 'destroying')],
  ['a permissive policy', callOf(ActivationRows, 'change', activation(2, 'at-once'))],
  ["a rollout's next step", staging(undefined)],
  ["a rollout's completion", staging('completed')],
])('%s waits for an absent member, which only the cause names', (_, call) => {
  expect(heldCallFailure(store, call)).toBeUndefined();
  const absences = beginAbsence(store);
  expect(heldCallFailure(store, call)).toMatchObject({
    reason: 'STATE_UNAVAILABLE',
    performed: 'no',
    message: 'this waits for a broker that is absent since a database failover',
    cause: {
      message:
        "start c, or give up the remaining budgets with `lastmile cluster go-on --without c --reason '…'`",
    },
  });
  absences.end('c', [ABSENCE.epoch]);
  expect(heldCallFailure(store, call)).toBeUndefined();
});

test.each<[string, Call]>([
  ['a rate limit', reserve(WINDOW)],
  ['a new approval', use('later')],
  ['a batch of new approvals', uses('later')],
  ['a write without a retry', callOf(WriteRows, 'write', [])],
  ['a precondition on a scheduled destruction', change('destroy-scheduled', 'destroy-scheduled')],
  ['cancelling a destruction', change('destroy-scheduled', 'deactivated')],
  ['finishing a destruction', change('destroying', 'destroyed')],
  ['a narrower policy', callOf(ActivationRows, 'change', activation(2, 'narrower'))],
  ["a rollout's rollback", staging('went-back')],
])('%s does not wait for an absent member', (_, call) => {
  beginAbsence(store);
  new ApprovalRows(store).insert(approvalRow('later'), undefined);
  expect(heldCallFailure(store, call)).toBeUndefined();
});

test.each([
  ['waits to reuse an earlier charge to a budget', undefined, 'first', ABSENCE.since, true],
  ['reuses an earlier charge to a rate limit', 1000, 'first', ABSENCE.since, false],
  ['continues with its own charge', undefined, 'retry', ABSENCE.since, false],
  ['reuses a charge from after the absence began', undefined, 'first', ABSENCE.since + 61_000, false],
])('a retry %s', (_, perMs, writer, at, isHeld) => {
  const limit = { id: 'r/0', max: 1, perMs, by: 'rule', unit: 'calls', window: 'smooth' } as const;
  const record = {
    costs: '',
    rule: 'r',
    charges: encodeCharges([{ limit, subject: '', amount: 1 }]),
    guards: [],
  };
  const request = {
    subject: 's',
    id: Buffer.of(1),
    digest: Buffer.of(),
    at,
    randoms: [],
    attempts: [],
    record,
  };
  new RequestRows(store).put(
    rowOf({ ...request, version: 1, content: undefined, result: undefined }, writer),
  );
  beginAbsence(store);
  const by = { writer: 'retry', found: '' };
  const writes = [{ kind: 'own-request', subject: 's', id: request.id, by }] as const;
  for (const call of [callOf(WriteRows, 'write', writes), callOf(WriteRows, 'reserve', [WINDOW], writes)]) {
    expect(heldCallFailure(store, call) !== undefined).toBe(isHeld);
  }
});

test('only an older bearer token that would be bound or rebound waits, and fails no other in its batch', async () => {
  const binder = createBearerBinder(asPort(new BearerRows(store)), () => ABSENCE.since);
  const bind = (digest: string, issuedAt: number, key = 'first') => {
    const evidence = { isBearer: true, digest, issuer: 'i', issuedAt };
    const appraisal = { evidence, expiresAt: 2 * ABSENCE.since, rebind: { podUid: 'p', maxPerHour: 9 } };
    return binder([appraisal as Appraisal], 'w', key).then(
      () => 'bound',
      (error: { reason: string }) => error.reason,
    );
  };
  await bind('known', 0);
  beginAbsence(store);
  const outcomes = await Promise.all([
    bind('known', 0),
    bind('known', 0, 'second'),
    bind('older', ABSENCE.since + 60_000),
    bind('newer', ABSENCE.since + 60_001),
  ]);
  expect(outcomes).toEqual(['bound', 'STATE_UNAVAILABLE', 'STATE_UNAVAILABLE', 'bound']);
});

test.each([
  ['returned', 10],
  ['skipped', undefined],
])(
  'an AES version that existed keeps a margin, unless its absent member lost nothing: %s',
  (ending, total) => {
    new KeyRows(store).insert(keyRow('k', 'active'));
    new KeyRows(store).insert({ ...keyRow('later', 'active'), createdAt: '2026-01-02T00:00:00Z' });
    const absences = beginAbsence(store);
    const take = (name: string) => new EncryptionRows(store).reserve(name, 1, 10, ABSENCE_MARGIN + 9);
    expect([take('k'), take('later')]).toEqual([undefined, 10]);
    if (ending === 'returned') absences.end('c', [ABSENCE.epoch]);
    else absences.skip(['c'], []);
    expect(take('k')).toBe(total);
  },
);
