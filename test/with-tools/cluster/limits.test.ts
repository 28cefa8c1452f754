/** Limits, budgets, guards and a canary key of one policy at two real brokers. */

import { randomBytes } from 'node:crypto';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import { BILLING, PAYMENTS, refusal } from '../../fakes/instance/instance-clients.ts';

const KEY = 'payments/statements';
const rule = (id: string, terms: string): string => `
  - { id: ${id}, workloads: ["${PAYMENTS}"], keys: [${KEY}], operations: [sign-jwt], when: 'request.jwt.sub == "${id}" && request.jwt.lifetime > duration("1h")', ${terms} }`;
const RULES = [
  rule('daily', 'limits: [{ max: 80, per: 1d, by: workload }]'),
  rule('large', 'limits: [{ max: 5000, per: 1d, by: workload }]'),
  rule('once', 'limits: [{ max: 1, per: life, by: key }]'),
  rule('rising', 'guards: [{ monotonic: request.jwt.seq }]'),
].join('');
const CANARY = 'keys: [{ id: decoys, keys: [decoy], canary: true }]';

let cluster: RunningCluster;
let one: LastmileClient;
let two: LastmileClient;
beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), `${RULES}\n${CANARY}\n`),
    configure: (yaml) => yaml.set('anomaly_detection', { signals: { canary: 'freeze' } }),
  });
  const connect = (i: number) =>
    cluster.brokers[i]!.workload('payments', { maxAttempts: 1, deadlineMs: 30_000 });
  [one, two] = [await connect(0), await connect(1)];
});
afterAll(async () => {
  one?.close();
  two?.close();
  await cluster?.[Symbol.asyncDispose]();
});

/** Requests a lifetime above one hour, so that the instance's default rule does not match. */
const mint = (client: LastmileClient, sub: string, seq = 0, requestId = randomBytes(16)) =>
  client.signJwt({ key: KEY, claims: { sub, seq }, lifetimeSeconds: 7200 }, { requestId });

test('a limit is shared by both brokers', async () => {
  const answers = await Promise.allSettled(
    Array.from({ length: 100 }, (_, i) => mint(i % 2 ? one : two, 'daily')),
  );
  const refusals = answers.flatMap((answer) => (answer.status === 'rejected' ? [answer.reason.reason] : []));
  expect(new Set(refusals)).toEqual(new Set(['RATE_LIMITED']));
  expect(refusals.length).toBeGreaterThanOrEqual(20);
  // A request is also refused when the other broker returns its lease late. Those units are not lost.
  for (let signed = 100 - refusals.length; signed < 80; signed++)
    await expect.poll(() => mint(one, 'daily'), { timeout: 30_000 }).toBeDefined();
  for (const client of [one, two])
    expect(await refusal(mint(client, 'daily'))).toMatchObject({ reason: 'RATE_LIMITED' });
});

test('a JWT request sent to two brokers with one request ID counts once against the limit and yields the same claims', async () => {
  const id = randomBytes(16);
  const both = await Promise.all([one, two].map((client) => mint(client, 'once', 0, id)));
  const [first, second] = both.map(({ jwt }) => jwt.slice(0, jwt.lastIndexOf('.')));
  expect(second).toBe(first);
  expect(await refusal(mint(two, 'once'))).toMatchObject({ reason: 'RATE_LIMITED' });
});

test('an anomaly freezes the workload on both brokers, and the broker without the finding warns that its reports are incomplete', async () => {
  const [a, b] = cluster.brokers;
  const sign = async (at, key) => (await at.type(`sign ${key} --algorithm ES256`, 'billing', 'text')).err;
  const soon = (ask) => expect.poll(ask, { timeout: 60_000, interval: 100 });
  const listed = async (at) => JSON.parse((await at.type('findings list --json')).out);
  expect(await sign(b, 'decoy')).toContain('POLICY_DENIED');
  await soon(() => listed(b)).toMatchObject({
    origin: b.origin,
    otherOrigins: [a.origin],
    findings: [
      { workload: BILLING, frozen: true, text: expect.stringContaining(`only the requests to ${b.origin}`) },
    ],
  });
  const [{ id }] = (await listed(b)).findings;
  await soon(() => sign(a, 'payments/jwt')).toContain('CREDENTIAL_FROZEN');
  expect((await a.type('freezes')).out).toContain(`anomaly finding ${id}`);

  const elsewhere = await a.type('findings list');
  expect(elsewhere.code).toBe(5);
  expect(elsewhere.out.replace(/\s+/g, ' ')).toContain(`Findings of ${b.origin} are not listed`);
  expect((await a.type(`findings show ${id}`)).code).toBe(5);
  expect((await b.type(`findings acknowledge ${id} --reason INC-12`)).code).toBe(0);
  for (const line of ['keys dossier payments/jwt', 'audit report --since 1h', 'incident report INC-12']) {
    const { code, out } = await b.type(line);
    expect([code, out], line).toEqual([
      5,
      expect.stringMatching(`answer is incomplete.*\n> - .*${a.origin}`),
    ]);
  }
});

test('a broker cut off from the database refuses rules with a replay guard, and uses only its reserved share of a rate limit', async () => {
  await mint(one, 'rising', 7);
  expect(await refusal(mint(two, 'rising', 6))).toMatchObject({ reason: 'POLICY_DENIED' });
  await mint(two, 'large');
  const { path, instance } = cluster.brokers[1]!;
  path.cut();
  await instance.says(/the shared database is unavailable/);
  const unavailable = { reason: 'STATE_UNAVAILABLE', performed: 'no' };
  expect(await refusal(mint(two, 'rising', 8))).toMatchObject(unavailable);
  // A thousandth of the limit.
  for (let i = 0; i < 4; i++) await mint(two, 'large');
  expect(await refusal(mint(two, 'large'))).toMatchObject(unavailable);
  await mint(one, 'rising', 8);
});
