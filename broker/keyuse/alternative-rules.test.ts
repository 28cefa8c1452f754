// @module-tag heavy

/** Where several rules match a request, its entry, its error and its explanation name the rule that they are about. */

import { randomBytes } from 'node:crypto';
import { afterEach, expect, it } from 'vitest';
import { buildExplainQuery } from '../../policy/decide/explain-query.ts';
import { type Person, SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { callerOf, failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';

const KEY = 'treasury/key';
const SCOPE = `workloads: ["${SETTLE}"], keys: [${KEY}], operations: [sign]`;
const QUORUM = 'quorum: {approvals: 2, of: treasury, within: 15m}';
const USED_UP = 'the limit of the rule routine (1 per 1h) is used up';

let broker: RepeatFixture;

const sign = (requestId = randomBytes(16)) =>
  broker.call(
    'Sign',
    { key: KEY, algorithm: 'ES256', message: Buffer.from('pay'), requestId },
    { as: callerOf(SETTLE) },
  );

function explain() {
  const described = {
    workload: SETTLE,
    key: KEY,
    operation: 'sign',
    algorithm: 'ES256',
    at: '',
    clockDoubtMs: 0,
    content: '',
    bytes: 0,
    version: 0,
    evidence: [],
    peerAddress: '',
    facts: '',
  };
  return broker.keyUse.dryRun.evaluate(buildExplainQuery(described, { nowMs: Date.now(), uncertaintyMs: 0 }));
}

/** Starts with the rule `routine` exhausted, beside a rule `special` that has `terms`. */
async function startExhausted(terms: string): Promise<void> {
  broker = await RepeatFixture.start(
    (people: readonly Person[]) => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {treasury: [alice, bob]}
rules:
  - {id: routine, ${SCOPE}, limits: [{max: 1, per: 1h, by: key}], alternatives: [special]}
  - {id: special, ${SCOPE}, ${terms}, alternatives: [routine]}
`,
  );
  await broker.createKeys({ [KEY]: 'ES256' });
  await sign();
}

afterEach(async () => {
  await broker.close();
  broker.remove();
});

it('audits a retry under the rule that released its result', async () => {
  await startExhausted(QUORUM);
  const requestId = randomBytes(16);
  await broker.approve((await failureOf(sign(requestId))).metadata['approval']);
  await sign(requestId);
  await sign(requestId);
  expect(broker.log.entries.filter(({ kind }) => kind === 'key-use').slice(-2)).toMatchObject([
    { rule: 'special', performed: 'yes' },
    { rule: 'special', performed: 'no', repeats: expect.any(Number) },
  ]);
});

it('audits a wait for approval under the rule with the quorum', async () => {
  await startExhausted(QUORUM);
  await failureOf(sign());
  expect(broker.log.refusals.at(-1)).toMatchObject({ reason: 'APPROVAL_REQUIRED', rule: 'special' });
});

it('explains a pending request by the rule with the quorum, and lists the exhausted limit', async () => {
  await startExhausted(QUORUM);
  expect(await explain()).toMatchObject({
    rule: 'special',
    refusals: [
      { reason: 'APPROVAL_REQUIRED', text: 'needs 2 approvals of treasury, within 15m' },
      { reason: 'RATE_LIMITED', text: expect.stringContaining(USED_UP) },
    ],
  });
});

it('explains each exhausted limit once, and no limit while a rule has capacity', async () => {
  await startExhausted('limits: [{max: 1, per: life, by: key}]');
  expect(await explain()).toMatchObject({ rule: 'special', refusals: [] });
  await sign();
  expect((await explain()).refusals).toEqual([
    { reason: 'RATE_LIMITED', text: expect.stringContaining(USED_UP) },
    { reason: 'RATE_LIMITED', text: expect.stringContaining('the limit of the rule special') },
  ]);
});

/** Returns a daily window that is closed for at least the next hour. */
function laterWindow(): string {
  const hour = (ahead: number) => `"${String((new Date().getUTCHours() + ahead) % 24).padStart(2, '0')}:30"`;
  return `windows: [{days: mon-sun, from: ${hour(2)}, to: ${hour(3)}, zone: UTC}]`;
}

it('names the hours of a closed rule beside an exhausted limit', async () => {
  await startExhausted(`${QUORUM}, ${laterWindow()}`);
  const failure = await failureOf(sign());
  expect(failure).toMatchObject({
    reason: 'RATE_LIMITED',
    metadata: { limit: 'routine', retry_after: expect.any(String) },
  });
  expect(failure.message).toContain(USED_UP);
  expect(failure.message).toContain('; rule special: its time window is closed (open ');
  expect((await explain()).refusals).toMatchObject([{ text: expect.stringContaining('rule special') }]);
});

it('does not name the hours of a rule that would refuse the request anyway', async () => {
  await startExhausted(`${QUORUM}, ${laterWindow()}, when: 'request.bytes > 1000'`);
  const failure = await failureOf(sign());
  expect(failure.reason).toBe('RATE_LIMITED');
  expect(failure.message).not.toContain('special');
});
