// Tests requests during and after a pause, and after a fast clock is corrected.

import { decodeJwt } from 'jose';
import { afterEach, expect, it, vi } from 'vitest';
import { type Person, SETTLE } from '../../test/fakes/approvals/approval-fixture.ts';
import { RepeatFixture } from '../../test/fakes/key-use/idempotency-fixture.ts';
import { callerOf, failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { retryAfterMs } from '../proto/retry-delay.ts';
import { BrokerClock } from './enforcement/clock.ts';

const MINUTE = 60_000;
const MONTH = 30 * 86_400_000;

const policyText = (people: readonly Person[]): string => `
version: 1
approvers:
${people.map(({ id, key, spiffeId }) => `  - {id: ${id}, spiffeId: "${spiffeId}", keys: [{method: jws, publicKey: '${key.publicKey}'}]}`).join('\n')}
groups: {all: [alice, bob]}
certificateProfiles:
  - { id: root, issuer: self, validity: { max: 1d }, keyUsage: [digitalSignature] }
rules:
  - {id: once, workloads: ["${SETTLE}"], keys: [a/jwt], operations: [sign-jwt], limits: [{max: 1, per: life, by: key}]}
  - {id: ca, workloads: ["${SETTLE}"], keys: [a/ca], operations: [sign-certificate], certificate: {profiles: [root]}}
  - {id: ssh, workloads: ["${SETTLE}"], keys: [a/ssh], operations: [sign-ssh-certificate], ssh: {principals: [deploy], maxLifetime: 1h}}
  - {id: raw, workloads: ["${SETTLE}"], keys: [a/raw], operations: [sign]}
  - id: approved
    workloads: ["${SETTLE}"]
    keys: [a/approved]
    operations: [sign-jwt]
    quorum: {approvals: 2, of: all, within: 15m, uses: 1}
`;
const JWT = { key: 'a/jwt', claims: Buffer.from('{}'), lifetimeSeconds: 900, requestId: Buffer.alloc(16, 1) };
const RAW = { key: 'a/raw', algorithm: 'ES256', message: Buffer.from('m') };

let broker: RepeatFixture;
let clock: BrokerClock;
let wall: number;
let monotonic: number;

async function start(aheadMs = 0): Promise<void> {
  const record = { seenAt: Date.now(), unseenMs: 0, adoptedMs: 0, pendingMs: 0 };
  wall = record.seenAt + aheadMs;
  monotonic = 0;
  clock = new BrokerClock({
    record,
    wallMs: () => wall,
    monotonicMs: () => monotonic,
    synchronisation: () => 'unknown',
    onEvent: () => undefined,
  });
  broker = await RepeatFixture.start(policyText, clock);
  const settings = { purpose: '', algorithms: ['ES256'], tokens: [], modulusBits: 0, verify: '' };
  for (const key of ['a/jwt', 'a/raw', 'a/approved'])
    await broker.administration.create({ key, ...settings });
}

afterEach(async () => {
  await broker.close();
  broker.remove();
});

function pause(): void {
  wall += 30 * MINUTE;
  clock.observe();
}

function passSteadyMinute(): void {
  wall += MINUTE;
  monotonic += MINUTE;
  clock.observe();
}

async function secondsLeft(): Promise<number> {
  const { jwt } = await broker.call('SignJwt', JWT);
  return Number(decodeJwt(String(jwt)).exp) - Math.floor(wall / 1000);
}

it('refuses a JWT after a pause without charging it, and recovers alone', async () => {
  await start();
  pause();
  const refusal = await failureOf(broker.call('SignJwt', JWT));
  expect(refusal.message).toMatch(/30 minutes ahead.*recovers by itself/);
  expect(retryAfterMs(refusal)).toBeDefined();
  await broker.call('Sign', RAW);
  passSteadyMinute();
  expect(await secondsLeft()).toBe(900);
});

it('serves a fresh SVID after a fast clock is corrected, but dates nothing until an operator accepts', async () => {
  await start(MONTH);
  wall -= MONTH;
  await broker.call('Sign', RAW);
  passSteadyMinute();
  expect((await failureOf(broker.call('SignJwt', JWT))).message).toMatch(/30 days behind.*clock accept/);
  clock.accept();
  expect(await secondsLeft()).toBe(900);
});

it('keeps an SVID expired when the clock is set back after an outage', async () => {
  await start(MONTH);
  const as = callerOf(SETTLE, wall + MINUTE);
  passSteadyMinute();
  wall -= MONTH;
  expect(await failureOf(broker.call('Sign', RAW, { as }))).toMatchObject({ reason: 'SVID_EXPIRED' });
});

it('refuses certificates and CRLs after a pause, but not CSRs', async () => {
  await start();
  pause();
  expect(await failureOf(broker.call('SignCertificate', { key: 'a/ca' }))).toMatchObject({ reason: 'BUSY' });
  const version = broker.catalog.find('a/jwt', 0)!;
  const { ownSigning } = broker.keyUse;
  expect(ownSigning.rejectionReason({ operation: 'sign-crl', version })).toMatchObject({ reason: 'BUSY' });
  expect(ownSigning.rejectionReason({ operation: 'sign-csr', version })).toBeUndefined();
});

it('asks no approver while the clocks differ', async () => {
  await start();
  pause();
  const refusal = await failureOf(broker.call('SignJwt', { ...JWT, key: 'a/approved' }));
  expect(refusal.reason).toBe('BUSY');
});

it('keeps the approval of a request that waited through a pause, and dates its retry anew', async () => {
  await start();
  const request = { ...JWT, key: 'a/approved', waitForApproval: true };
  const { metadata } = await failureOf(broker.call('SignJwt', { ...request, waitForApproval: false }));
  const id = String(metadata['approval']);
  const waits = vi.spyOn(broker.approvals, 'approved');
  const refusal = failureOf(broker.call('SignJwt', request));
  await vi.waitUntil(() => waits.mock.calls.length > 0, { timeout: 30_000 });
  pause();
  clock.accept();
  await broker.approve(id);
  expect(await refusal).toMatchObject({ reason: 'BUSY', performed: 'no' });
  expect(broker.usesOf(id)).toBe(0);
  const { jwt } = await broker.call('SignJwt', request);
  expect(decodeJwt(String(jwt)).iat).toBe(Math.floor(wall / 1000));
});

it('withholds a JWT that the token signed during a pause', async () => {
  await start();
  for (const token of broker.tokens) {
    const { sign } = token;
    token.sign = (...operation) => sign(...operation).finally(pause);
  }
  expect(await failureOf(broker.call('SignJwt', JWT))).toMatchObject({ reason: 'BUSY', performed: 'yes' });
});

it('does not repeat a JWT that expired during a pause', async () => {
  await start();
  await secondsLeft();
  pause();
  passSteadyMinute();
  expect((await failureOf(broker.call('SignJwt', JWT))).message).toContain('a new request_id');
});

it('refuses SSH certificates while the clocks differ', async () => {
  await start();
  pause();
  const refusal = await failureOf(broker.call('SignSshCertificate', { key: 'a/ssh' }));
  expect(refusal).toMatchObject({ reason: 'BUSY', message: expect.stringContaining('30 minutes ahead') });
});
