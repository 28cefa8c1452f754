/** A retry reaches a member whose replica still has the reservation that the first member has released. */

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { SETTLE } from '../../../test/fakes/approval-fixture.ts';
import { RepeatFixture } from '../../../test/fakes/idempotency-fixture.ts';
import { failureOf } from '../../../test/fakes/key-use-fixture.ts';
import { WriteRows } from '../../state/tables/writes.ts';

const KEY = 'treasury/once';
const policyText = () => `
version: 1
rules:
  - { id: once, workloads: ["${SETTLE}"], keys: ["${KEY}"], operations: [sign], limits: [{ max: 1, per: life, by: key }] }
`;
const REQUEST = { key: KEY, algorithm: 'ES256', message: Buffer.from('m'), requestId: randomBytes(16) };

let first: RepeatFixture;
let second: RepeatFixture;
const catchUp = vi.fn();

/** The second member's replica shows the first member about to call its token. */
beforeEach(async () => {
  first = await RepeatFixture.start(policyText);
  await first.createKeys({ [KEY]: 'ES256' });
  first.recordCrashPoints();
  await first.call('Sign', REQUEST);
  const sending = first.crashPoints.find(({ step }) => step === 'when the token is asked to sign');
  catchUp.mockReset().mockResolvedValue(undefined);
  second = await first.restartedAt(policyText, sending, { isShared: true, cluster: { catchUp } });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await second.close();
  await first.close();
  first.remove();
});

function applyRelease(): void {
  second.store.sql('DELETE FROM request').run();
  second.store.sql('UPDATE limit_budget SET used = 0').run();
}

async function expectBudgetSpentOnce(): Promise<void> {
  await second.call('Sign', REQUEST);
  const another = second.call('Sign', { ...REQUEST, requestId: randomBytes(16) });
  expect(await failureOf(another)).toMatchObject({ reason: 'RATE_LIMITED' });
}

it('is charged, and audits no attempt of the first member, if the release came before the retry', async () => {
  catchUp.mockImplementation(async () => applyRelease());
  await expectBudgetSpentOnce();
  expect(second.log.uses[0]).toMatchObject({ performed: 'yes', attempts: [{ outcome: 'ok' }] });
});

it('is charged if the release comes while the retry runs', async () => {
  const { reserve } = WriteRows.prototype;
  vi.spyOn(WriteRows.prototype, 'reserve').mockImplementationOnce(function (...parameters) {
    applyRelease();
    return reserve.apply(this, parameters);
  });
  await expectBudgetSpentOnce();
});

it('uses a reservation that stands, even if it cannot catch up', async () => {
  catchUp.mockRejectedValue(new Error('the database is unreachable'));
  await expectBudgetSpentOnce();
});
