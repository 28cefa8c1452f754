import { X509Certificate } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { createTestPki, type TestPki } from '../../../test/fakes/pki.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { ClientTrust } from '../../identity/x509/client-trust.ts';
import { verifyX509Svid } from '../../identity/x509/x509-svid.ts';
import { parseConfig } from '../config/config.ts';
import { authenticationSettings, checkGovernedSettings } from '../config/governed-settings.ts';
import { TlsReloader } from './tls-reloader.ts';
import { TrustedConnections } from './trusted-connections.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const pki = (subject: string) => createTestPki({ trustDomain: 'example.org', subject });
const [own, people, next] = await Promise.all([pki('CN=own'), pki('CN=people'), pki('CN=people')]);
const setting = (prefix = id('sso')) => `people_ca: { file: people.pem, prefix: "${prefix}" }\n`;

let directory: string;
let tls: TlsReloader;
const put = (name: string, text: string) => writeFile(join(directory, name), text, { mode: 0o600 });
const configOf = (more: string) =>
  parseConfig(
    Buffer.from(
      `${SMALLEST_CONFIG.replace(/^administrators:.*\n( +-.*\n)*/m, '')}administrators: [${id('staff/root')}]
tokens: [{ name: a, module: /lib/m.so, label: a, pin: { file: pin } }]\n${more}`,
    ),
    { file: join(directory, 'lastmile.yaml') },
  );
const open = () => TlsReloader.open({ config: configOf(setting()), log: () => undefined });
const chainOf = async (ca: TestPki, path: string) => [
  new X509Certificate((await ca.issue({ spiffeId: id(path) })).certificatePem).raw,
];
const verify = async (role: 'control' | 'workload', ca: TestPki, path: string) =>
  verifyX509Svid(await chainOf(ca, path), tls.bundlesFor(role), Date.now());
const UNTRUSTED = { reason: 'SVID_UNTRUSTED' };

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'lastmile-people-'));
  const broker = await own.issue({ spiffeId: id('lastmile/broker') });
  await put('broker.pem', broker.certificatePem);
  await put('broker.key', broker.keyPem);
  await put('bundle.pem', own.rootPem);
  await put('people.pem', people.rootPem);
  tls = await open();
});
afterEach(async () => {
  tls?.close();
  await rm(directory, { recursive: true });
});

test('the broker and its gateway accept a certificate from `people_ca` (the CA for human users) on the control listener', async () => {
  expect((await verify('control', people, 'sso/u1')).credential).toHaveProperty('isFromPeopleCa', true);
  expect((await verify('control', own, 'sso/u1')).credential).not.toHaveProperty('isFromPeopleCa');
  const gateway = new ClientTrust('example.org', tls.material('control'));
  const person = verifyX509Svid(await chainOf(people, 'sso/u1'), gateway.bundles, Date.now());
  expect([gateway.isAllInOpenSsl, gateway.needsOpenSsl(person)]).toEqual([false, false]);
});

test.each([
  ['workload', 'sso/u1'],
  ['workload', 'orders'],
  ['control', 'staff/root'],
  ['control', 'sso'],
  ['control', 'sso-admin/u1'],
] as const)(
  'the %s listener rejects a certificate for the SPIFFE path %s from the CA for human users, even if the trust bundle has that CA',
  async (role, path) => {
    await expect(verify(role, people, path)).rejects.toMatchObject(UNTRUSTED);
    await put('bundle.pem', `${own.rootPem}\n${people.rootPem}`);
    await tls.poll();
    expect(tls.bundle.roots).toHaveLength(2);
    await expect(verify(role, people, path)).rejects.toMatchObject(UNTRUSTED);
    expect((await verify(role, own, path)).spiffeId.id).toBe(id(path));
    expect(warningsOf(tls.alarms()).join()).toContain('is also in the trust bundle');
    await expectRemedy(
      'people-ca-overlaps',
      () => tls.alarms(),
      () => put('bundle.pem', own.rootPem).then(() => tls.poll()),
    );
  },
);

test("rejects a CA for single sign-on users' certificates if it is also in the workloads' trust bundle", async () => {
  await put('people.pem', own.rootPem);
  await tls.poll();
  expect(warningsOf(tls.rejectedFileAlarms()).join()).toContain('is also in the trust bundle');
  await verify('control', own, 'staff/root');
  await expect(open()).rejects.toThrow('is also in the trust bundle');
});

test('accepts a `people_ca` signed by an unrelated root, but not one that chains to the trust bundle', async () => {
  const throwaway = await createTestPki({ trustDomain: 'example.org', key: 'Ed25519' });
  const rotated = await throwaway.intermediate();
  await put('people.pem', rotated.certificatePem);
  await tls.poll();
  await verify('control', rotated, 'sso/u1');
  await put('people.pem', (await own.intermediate()).certificatePem);
  await tls.poll();
  expect(warningsOf(tls.rejectedFileAlarms()).join()).toContain('chains to the trust bundle');
  await expect(open()).rejects.toThrow('chains to the trust bundle');
});

test.each([
  [setting(id('staff')), 'is under `people_ca.prefix`'],
  [setting('spiffe://example.org'), 'with a path'],
  [setting('spiffe://other.example/sso'), 'with a path'],
  [setting(id('sso/*')), 'with a path'],
  ...['', `, spiffe_id: "${id('sso/{/a/b}/{sub}')}"`].map((more) => [
    `${setting(id(more ? 'sso/staff' : 'sso'))}attestation: { audience: a, issuers: [{ name: sso, type: oidc, issuer: "https://idp.example"${more} }] }`,
    'can name workloads under',
  ]),
])('rejects a `people_ca.prefix` that is invalid or overlaps other identities: %s', (text, message) => {
  expect(() => configOf(text)).toThrow(message);
});

test.each([
  ['its root is replaced', () => put('people.pem', next.rootPem).then(() => tls.poll())],
  ['the prefix changes', async () => (await tls.prepare(configOf(setting(id('other')))))?.commit()],
  ['the setting is removed', async () => (await tls.prepare(configOf('')))?.commit()],
])(
  "a user's connection stays trusted when the CA file for human users (`people_ca`) gains a root, but not when %s",
  async (_, change) => {
    const connections = new TrustedConnections(() => tls.bundlesFor('control'));
    tls.follow(({ isBundleNew }) => isBundleNew && connections.revalidateAll());
    const caller = connections.opened(1, { chain: await chainOf(people, 'sso/u1'), peer: '' });
    await put('people.pem', `${people.rootPem}\n${next.rootPem}`);
    await tls.poll();
    await verify('control', next, 'sso/u2');
    expect(caller.isDistrusted).toBeUndefined();
    await change();
    expect(caller.isDistrusted).toBe(true);
  },
);

test('under policy governance, a reload or upgrade may not add, change or remove `people_ca`', () => {
  const reasons = (from: string, to: string) =>
    checkGovernedSettings(authenticationSettings(configOf(from)), configOf(to));
  expect(reasons('', setting())).toEqual([expect.stringContaining('people_ca')]);
  expect(reasons(setting(), setting(id('other')))).toHaveLength(1);
  expect(reasons(setting(), '')).toEqual([expect.stringContaining('cannot remove it')]);
  expect([...reasons(setting(), setting()), ...reasons('', '')]).toEqual([]);
});

test('rejects a `people_ca` file with a certificate that is not a CA', async () => {
  await put(
    'people.pem',
    `${people.rootPem}\n${(await people.issue({ spiffeId: id('sso/u1') })).certificatePem}`,
  );
  await expect(open()).rejects.toThrow('not a CA');
});
