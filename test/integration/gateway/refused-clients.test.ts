/** A real gateway reports what a refused client has proved, and nothing that it has only claimed. */

import { createPublicKey } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { credentialKeyOf } from '../../../broker/identity/credential-key.ts';
import { handshake, withoutPrivateKey } from '../../fakes/network/handshakes.ts';
import { createTestPki, type IssuedSvid, type TestPki } from '../../fakes/pki.ts';
import { brokerSvid, type FakeBroker, startFakeBroker } from './edge.ts';

const spiffeId = 'spiffe://example.org/orders';
const inHours = (hours: number) => new Date(Date.now() + hours * 3_600_000);
const PAST = { notBefore: inHours(-3), notAfter: inHours(-2) };
const root = (name: string, dates = {}) =>
  createTestPki({ trustDomain: 'example.org', subject: `CN=${name}`, ...dates });
const [current, expired, removed] = [
  await root('current'),
  await root('expired', PAST),
  await root('removed'),
];
const keyOf = ({ keyPem }: IssuedSvid) => credentialKeyOf(createPublicKey(keyPem));

let broker: FakeBroker;

async function trust(...roots: TestPki[]) {
  const { certificatePem: certificate, keyPem: key } = await brokerSvid(current);
  await broker.gateway.renewCertificates({
    certificate,
    key,
    trustBundle: roots.map(({ rootPem }) => rootPem),
  });
}

async function reportOf(svid: IssuedSvid) {
  const find = () => broker.refusedClients.find(({ key }) => key === keyOf(svid));
  await handshake(broker.gateway.port, svid);
  await broker.until(() => find() !== undefined);
  return find();
}

beforeAll(async () => {
  broker = await startFakeBroker({}, 1, current);
  await trust(current, expired, removed);
  await trust(current, expired);
});
afterAll(() => broker.stop());

test.each([
  ['root-expired', () => expired.issue({ spiffeId })],
  ['root-expired', () => expired.issue({ spiffeId, ...PAST })],
  ['root-removed', () => removed.issue({ spiffeId })],
  ['root-removed', async () => (await removed.intermediate()).issue({ spiffeId })],
  ['intermediate-expired', async () => (await current.intermediate(PAST)).issue({ spiffeId })],
  ['not-yet-valid', () => current.issue({ spiffeId, notBefore: inHours(0.5) })],
])('names the workload of a chain with the fault %s', async (fault, issue) => {
  expect((await reportOf(await issue())).chain).toMatchObject({ spiffeId, fault });
});

test.each([
  ['has expired', () => current.issue({ spiffeId, ...PAST })],
  ['expired before its root was removed', () => removed.issue({ spiffeId, ...PAST })],
  ['is not an SVID', () => current.issue({ spiffeId, isCa: true })],
])('names the workload but blames no CA if its own certificate %s', async (_, issue) => {
  expect((await reportOf(await issue())).chain).toEqual({ spiffeId, root: expect.any(String) });
});

test.each([
  ['an unknown root', async () => (await root('unknown')).issue({ spiffeId })],
  ["a copy of a removed root's name", async () => (await root('removed')).issue({ spiffeId })],
  ['itself', () => current.issue({ spiffeId, selfSigned: true })],
  [
    'a certificate that is no CA',
    async () => (await removed.intermediate({ isCa: false })).issue({ spiffeId }),
  ],
  ["another trust domain's root", () => removed.issue({ spiffeId: 'spiffe://partner.org/orders' })],
])('reports only the key of a certificate signed by %s', async (_, issue) => {
  expect((await reportOf(await issue())).chain).toBeUndefined();
});

test('does not name a certificate that is sent with an intermediate that did not sign it', async () => {
  const real = await removed.intermediate({ subject: 'CN=issuing' });
  const forged = await (await root('issuing')).issue({ spiffeId });
  const certificatePem = `${forged.certificatePem}\n${real.certificatePem}`;
  expect((await reportOf({ ...forged, certificatePem })).chain).toBeUndefined();
});

test('reports nothing about a certificate whose sender lacks the private key', async () => {
  const copied = [
    await expired.issue({ spiffeId }),
    await removed.issue({ spiffeId }),
    await current.issue({ spiffeId }),
  ];
  for (const svid of copied) await handshake(broker.gateway.port, withoutPrivateKey(svid));
  await broker.until(() => (broker.refused.get('other') ?? 0) >= copied.length);
  expect(broker.refusedClients.filter(({ key }) => copied.map(keyOf).includes(key))).toEqual([]);
});
