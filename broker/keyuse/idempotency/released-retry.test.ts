/** A retry reaches a member whose replica still has the reservation that the first member has released. */

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { type CrashPoint, RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { FITNESS } from '../../keys/tokens/token-fitness.ts';
import { TokenPool } from '../../keys/tokens/token-pool.ts';
import { WriteRows } from '../../state/tables/writes.ts';
import { GuardedToken } from '../guarded-token.ts';
import { RetryState } from './retry-state.ts';

const KEY = 'treasury/once';
const policyText = () => `
version: 1
certificateProfiles:
  - { id: root, issuer: self, subject: { CN: root }, validity: { max: 1d }, keyUsage: [keyCertSign], ca: { pathLength: 0 } }
rules:
  - { id: ca, workloads: ["${SETTLE}"], keys: [pki/ca], operations: [sign-certificate], certificate: { profiles: [root] } }
  - { id: once, workloads: ["${SETTLE}"], keys: ["${KEY}"], operations: [sign, verify], limits: [{ max: 1, per: life, by: key }] }
`;
const REQUEST = { key: KEY, algorithm: 'ES256', message: Buffer.from('m'), requestId: randomBytes(16) };

let first: RepeatFixture;
let second: RepeatFixture;
const sending = () => first.crashPoints.find(({ step }) => step === 'when the token is asked to sign');

/** The second member's replica shows the first member about to call its token. */
beforeEach(async () => {
  first = await RepeatFixture.start(policyText);
  await first.createKeys({ [KEY]: 'ES256', 'pki/ca': 'ES256' });
  first.recordCrashPoints();
  await first.call('Sign', REQUEST);
  second = await first.restartedAt(policyText, sending(), { isShared: true });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await second.close();
  await first.close();
  first.remove();
});

async function restartSecond(point?: CrashPoint): Promise<void> {
  const next = await second.restartedAt(policyText, point, { isShared: true });
  await second.close();
  second = next;
}

function applyRelease(): void {
  second.store.sql('DELETE FROM request').run();
  second.store.sql('UPDATE limit_budget SET used = 0').run();
}

function onNextWrite(happen: () => void): void {
  const { reserve } = WriteRows.prototype;
  vi.spyOn(WriteRows.prototype, 'reserve').mockImplementationOnce(function (...parameters) {
    happen();
    return reserve.apply(this, parameters);
  });
}

/** The retry signs, the budget is then exhausted, and the log counts one charge. */
async function expectBudgetSpentOnce(): Promise<void> {
  await second.call('Sign', REQUEST);
  const another = second.call('Sign', { ...REQUEST, requestId: randomBytes(16) });
  expect(await failureOf(another)).toMatchObject({ reason: 'RATE_LIMITED' });
  const counted = second.log.uses.filter(({ performed }) => performed !== 'no');
  expect(counted).toMatchObject([{ performed: 'yes', inputs: { charges: expect.any(Array) } }]);
}

function outcomesOfSignature(): unknown {
  const signature = second.log.uses.find(({ performed }) => performed === 'yes');
  return signature?.attempts?.map(({ outcome, reason }) => reason ?? outcome);
}

async function retryWithoutDatabase(): Promise<void> {
  onNextWrite(() => {
    throw new Error('the database is unreachable');
  });
  expect(await failureOf(second.call('Sign', REQUEST))).toMatchObject({
    reason: 'BUSY',
    performed: 'unknown',
  });
}

async function entryOfFailedRetry(performed: 'no' | 'unknown') {
  const error = new AdapterError('TOKEN_UNREACHABLE', 'the connection is lost', { performed });
  for (const token of second.tokens) vi.spyOn(token, 'sign').mockRejectedValue(error);
  await failureOf(second.call('Sign', REQUEST));
  return second.log.uses[0];
}

it('is charged, and audits no attempt of the first member, if the release comes while the retry runs', async () => {
  onNextWrite(applyRelease);
  await expectBudgetSpentOnce();
  expect(outcomesOfSignature()).toEqual(['ok']);
});

it('is charged if the release comes after a retry that was cut off from the database', async () => {
  await retryWithoutDatabase();
  applyRelease();
  await expectBudgetSpentOnce();
  expect(outcomesOfSignature()).toEqual(['ok']);
});

it('audits the charge and the attempt of a reservation that stands, after a retry that was cut off', async () => {
  await retryWithoutDatabase();
  await expectBudgetSpentOnce();
  expect(outcomesOfSignature()).toEqual(['INTERRUPTED', 'ok']);
});

it('is charged if the release comes after a retry that no token accepted', async () => {
  const isFrozen = vi.spyOn(second.freezes, 'isFrozen');
  isFrozen.mockImplementation((kind) => kind === 'token');
  await failureOf(second.call('Sign', REQUEST));
  isFrozen.mockRestore();
  applyRelease();
  await expectBudgetSpentOnce();
});

it('audits the inherited attempt and the charge of a failed retry that may have used the key', async () => {
  const entry = await entryOfFailedRetry('unknown');
  expect(entry).toMatchObject({ performed: 'unknown', inputs: { charges: expect.any(Array) } });
  expect(entry?.attempts?.[0]).toMatchObject({ reason: 'INTERRUPTED' });
});

it('audits only its own attempts if none of them used the key', async () => {
  const entry = await entryOfFailedRetry('no');
  expect(entry).toMatchObject({ performed: 'no' });
  expect(entry?.attempts?.[0]).toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
});

it('always audits the inherited attempt at a standalone broker, whose row nobody else can release', async () => {
  await second.close();
  second = await first.restartedAt(policyText, sending());
  const entry = await entryOfFailedRetry('no');
  expect(entry).toMatchObject({ performed: 'unknown' });
  expect(entry?.attempts?.[0]).toMatchObject({ reason: 'INTERRUPTED' });
});

it("keeps this member's own unaudited use in the entry of a retry that used no key", async () => {
  vi.spyOn(second.log, 'append').mockRejectedValueOnce(new Error('the disk is full'));
  await failureOf(second.call('Sign', REQUEST));
  const entry = await entryOfFailedRetry('no');
  expect(entry).toMatchObject({ performed: 'yes', inputs: { charges: expect.any(Array) } });
});

it.each([
  ['chose a token', () => vi.spyOn(TokenPool.prototype, 'choose')],
  ['reached its token', () => vi.spyOn(GuardedToken.prototype, 'reserve')],
])('is charged if the release comes after a retry that met a bug before it %s', async (_step, spy) => {
  spy().mockImplementationOnce(() => {
    throw new Error('a bug');
  });
  expect(await failureOf(second.call('Sign', REQUEST))).toMatchObject({ reason: 'INTERNAL' });
  applyRelease();
  await expectBudgetSpentOnce();
});

it('is sent to a member that can serve it, and says that the first attempt may have used the key', async () => {
  second.members = [() => FITNESS.fit];
  for (const token of second.tokens) token.setState('blocked');
  expect(await failureOf(second.call('Sign', REQUEST))).toMatchObject({
    performed: 'unknown',
    metadata: { cause: 'key-served-elsewhere' },
  });
});

it('is charged for a verification, which calls no token, if the release comes while the retry runs', async () => {
  applyRelease();
  const verification = { ...REQUEST, signature: Buffer.alloc(64, 1), requestId: randomBytes(16) };
  await second.call('Verify', verification);
  await restartSecond();

  const { lookUp } = RetryState.prototype;
  vi.spyOn(RetryState.prototype, 'lookUp').mockImplementationOnce(async function () {
    await lookUp.call(this);
    applyRelease();
  });
  await second.call('Verify', verification);
  const another = second.call('Verify', { ...verification, requestId: randomBytes(16) });
  expect(await failureOf(another)).toMatchObject({ reason: 'RATE_LIMITED' });
});

it('returns a stored certificate without a write, because nobody releases its row', async () => {
  const request = { key: 'pki/ca', profile: 'root', publicKey: {}, requestId: randomBytes(16) };
  second.recordCrashPoints();
  const { certificate } = await second.call('SignCertificate', request);
  await restartSecond(second.crashPoints.find(({ keptResults }) => keptResults === 1));
  const write = vi.spyOn(WriteRows.prototype, 'write');
  expect(certificate).not.toHaveLength(0);
  expect(await second.call('SignCertificate', request)).toMatchObject({ certificate });
  expect(write).not.toHaveBeenCalled();
});
