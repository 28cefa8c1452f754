// @module-tag heavy

/** A refusal that used no key, and whose writes were all acknowledged, spends nothing. */

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type Person, SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { Entitlement } from '../../approvals/entitlement.ts';
import { Failure } from '../../common/errors/failure.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { WriteRows } from '../../state/tables/writes.ts';

const KEY = 'treasury/settlement';
const policyText = (people: readonly Person[]): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {treasury: [${people.map(({ id }) => id).join(', ')}]}
rules:
  - id: settles
    workloads: ["${SETTLE}"]
    keys: ["${KEY}"]
    operations: [sign-jwt]
    limits: [{max: 1, per: life, by: key}]
    quorum: {approvals: 2, of: treasury, within: 15m, uses: 1}
`;

let broker: RepeatFixture;
let approval: string;

const sign = (requestId = randomBytes(16)) =>
  broker.call('SignJwt', { key: KEY, claims: Buffer.from('{}'), lifetimeSeconds: 60, requestId });

beforeEach(async () => {
  broker = await RepeatFixture.start(policyText);
  await broker.createKeys({ [KEY]: 'ES256' });
  approval = (await failureOf(sign())).metadata['approval']!;
  await broker.approve(approval);
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.close();
  broker.remove();
});

/** Fails the `nth` call of a method, without running it. */
function fail<T extends object>(owner: T, method: keyof T & string, error: Error, nth = 1): void {
  const real = owner[method] as (...parameters: unknown[]) => unknown;
  let calls = 0;
  vi.spyOn(owner as Record<string, typeof real>, method).mockImplementation(function (
    this: T,
    ...parameters
  ) {
    if (++calls === nth) throw error;
    return real.apply(this, parameters);
  });
}

const STEPS: [string, (error: Error) => void][] = [
  ['before the approval is reserved', (error) => fail(Entitlement.prototype, 'now', error)],
  ["by the approval's write", (error) => fail(ApprovalRows.prototype, 'takeUses', error)],
  ['after the approval is reserved', (error) => fail(Entitlement.prototype, 'now', error, 2)],
  ["by the content's write", (error) => fail(WriteRows.prototype, 'reserve', error, 2)],
];

describe.each(['BUSY', 'STATE_UNAVAILABLE'] as const)('a request that gets %s', (reason) => {
  test.each(STEPS)('%s leaves the budget and the approval to another', async (_, failStep) => {
    failStep(new Failure(reason, 'refused'));
    expect(await failureOf(sign())).toMatchObject({ reason, performed: 'no' });
    await sign();
    expect(broker.usesOf(approval)).toBe(1);
  });
});

test.each([STEPS[1]!, STEPS[3]!])('a full disk that is reported %s spends nothing', async (_, failStep) => {
  failStep(Object.assign(new Error('no space left'), { code: 'ENOSPC' }));
  expect(await failureOf(sign())).toMatchObject({ reason: 'BUSY' });
  await expect(sign()).resolves.toHaveProperty('jwt');
});

test.each([STEPS[1]!, STEPS[3]!])(
  'a response that is lost %s keeps the budget for the retry',
  async (_, failStep) => {
    const id = randomBytes(16);
    failStep(new Failure('STATE_UNAVAILABLE', 'no response', { isUnacknowledged: true }));
    await failureOf(sign(id));
    expect(await failureOf(sign())).toMatchObject({ reason: 'RATE_LIMITED' });
    await sign(id);
    expect(broker.usesOf(approval)).toBe(1);
  },
);
