// @module-tag heavy

import { hash, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { certifyKey, createCa, issueX509Svid } from '../../../server/ca/pki.ts';

const DAY = 86_400_000;
const NOW = Date.now();
const ORDERS = 'spiffe://example.org/orders';
const ADMINISTRATOR = 'spiffe://example.org/operator/alice';
const cli = await CommandLine.start();
afterAll(() => cli.stop());
const newCa = () => createCa('Lastmile bootstrap CA', 'example.org', NOW - 100 * DAY);
const ca = await newCa();
const otherCa = await newCa();
const issue = async (spiffeId: string, at = NOW - 10 * DAY) =>
  (await issueX509Svid(ca, { spiffeId }, at)).certificatePem;
const old = await issue(ORDERS);
const spkiOf = (pem: string) => new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' });
const put = (name: string, text: string) => writeFileSync(cli.path(`.lastmile/${name}`), text);

beforeEach(async () => {
  put(
    'lastmile.yaml',
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]`,
  );
  put('bundle.pem', `${ca.certificatePem}\n${otherCa.certificatePem}`);
  put('broker.pem', await issue('spiffe://example.org/lastmile/broker'));
  put('client/orders.json', '{"certificate":"orders.pem"}');
  put('orders.pem', old);
  const rules = [{ id: 'orders', workloads: [ORDERS], keys: ['orders/jwt'], operations: ['sign'] }];
  cli.answers('GetPolicy', { content: Buffer.from(JSON.stringify({ version: 1, rules })) });
  cli.answers('ListFreezes', {});
});

async function renew(...flags: string[]) {
  const { out } = await cli.run(['ca', 'renew', '--json', ...flags]);
  return JSON.parse(out).certificates.find(({ file }) => file.endsWith('orders.pem'));
}

async function importRenewal({
  issuer = ca,
  spiffeId = ORDERS,
  keyOf = old,
  at = NOW,
  lifeMs = 90 * DAY,
} = {}) {
  put('renewed.pem', await certifyKey(issuer, { spiffeId, lifeMs }, spkiOf(keyOf), at));
  return await renew('--import', '.lastmile/renewed.pem');
}

it('imports a renewal with the same name, key and CA', async () => {
  expect(await importRenewal()).toMatchObject({ renewed: true });
});

it.each([
  ['has another name', { spiffeId: ADMINISTRATOR }],
  ['has another key', { keyOf: otherCa.certificatePem }],
  ['is from another CA, even a trusted one', { issuer: otherCa }],
  ['is older', { at: NOW - 20 * DAY }],
  ['is not valid yet', { at: NOW + DAY }],
  ['has expired', { at: NOW - 2 * DAY, lifeMs: DAY }],
])('does not import a certificate that %s', async (_what, difference) => {
  expect(await importRenewal(difference)).toMatchObject({ skipped: 'the file has no renewal from its CA' });
  expect(readFileSync(cli.path('.lastmile/orders.pem'), 'utf8')).toBe(old);
});

it.each([
  ['workload', ORDERS],
  ['credential', hash('sha256', new X509Certificate(old).raw)],
])('neither renews nor exports the certificate of a frozen %s', async (kind, subject) => {
  cli.answers('ListFreezes', { freezes: [{ kind, subject }] });
  expect(await importRenewal()).toMatchObject({ renewed: false, skipped: 'it is frozen' });
  await renew('--export', 'due.pem');
  expect(readFileSync(cli.path('due.pem'), 'utf8')).not.toContain(old.trim());
});

it('does not renew an identity that the policy no longer names', async () => {
  cli.answers('GetPolicy', { content: Buffer.from('version: 1') });
  expect(await importRenewal()).toMatchObject({ renewed: false, skipped: 'the policy gives it no access' });
});

it("renews only an administrator's expired certificate if the broker cannot be asked", async () => {
  cli.broker.answers.set('GetPolicy', () => Promise.reject(refusal('SVID_EXPIRED', 'no')));
  async function skipped(spiffeId: string, at: number) {
    put('orders.pem', await issue(spiffeId, at));
    return (await renew('--export', 'due.pem')).skipped;
  }
  expect(await skipped(ADMINISTRATOR, NOW - 50 * DAY)).toBeUndefined();
  expect(await skipped(ADMINISTRATOR, NOW)).toBe('the broker must confirm its access');
  expect(await skipped(ORDERS, NOW - 50 * DAY)).toBe('the broker must confirm its access');
});

it('`ca sign` does not revive an expired certificate by default', async () => {
  put('due.pem', await issue(ORDERS, NOW - 50 * DAY));
  expect((await cli.run(['ca', 'sign', '.lastmile/due.pem', '--out', 'new.pem'])).err).toContain(
    'has expired certificates',
  );
});

it.each([
  [`issue ${ORDERS} --out .lastmile/orders.pem`, 'already exists'],
  ['sign .lastmile/broker.pem --out .lastmile/orders.pem', 'already exists'],
  [`issue ${ORDERS} --out -`, '--out must be a file'],
])('`ca %s` is refused', async (line, message) => {
  expect((await cli.run(['ca', ...line.split(' '), '--ca-dir', 'absent'])).err).toContain(message);
});

it('exits 1 if it could not check for freezes', async () => {
  cli.broker.answers.set('ListFreezes', () => Promise.reject(refusal('SVID_EXPIRED', 'no')));
  expect(await cli.run(['ca', 'renew', '--export', 'due.pem'])).toMatchObject({
    code: 1,
    err: expect.stringContaining('cannot check which identities'),
  });
});

it.each([[[]], [['--json']]])('exports only certificates to standard output, with %j', async (more) => {
  const { out, err } = await cli.run(['ca', 'renew', '--export', '-', ...more]);
  expect(out).toMatch(/^-----BEGIN .*-----END CERTIFICATE-----\n$/s);
  expect(err).toContain('orders.pem');
});
