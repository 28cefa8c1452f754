import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { afterAll, afterEach, beforeEach, expect, it, vi } from 'vitest';
import { ROOT } from '../../../test/fakes/certificates/certificate-fixture.ts';
import { ParentCa } from '../../../test/fakes/certificates/parent-ca.ts';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';
import { issuerCsrs } from './issuer-csr.ts';

const key = 'web/tls';
const ca = await ParentCa.make();
let broker: RotatingFixture;
beforeEach(async () => {
  broker = new RotatingFixture();
  await broker.keys.create(key, 'ES256');
  await broker.keys.administration.prepareNext(key, []);
  await broker.start();
});
afterEach(() => broker.close());
afterAll(() => ca[Symbol.dispose]());

const csr = (names, needsCertificate = true) =>
  issuerCsrs(
    broker.keys.keyUse.ownSigning,
    broker.keys.policy.certificateProfiles,
    broker.keys.catalog.versions(key),
    0,
    { like: Buffer.of(), subject: [], dnsNames: [], ...names },
    needsCertificate,
  );
const printed = async (names) =>
  ca.openssl`req -verify -inform DER -in ${(await csr(names)).requests[0].der} -noout -text`;
async function like(names) {
  const extensions = `basicConstraints=CA:TRUE\n1.2.3.4=DER:0001\nsubjectAltName=${names}\n`;
  const pem =
    await ca.openssl`x509 -new -subj /DC=org/CN=web/emailAddress=web@example.org -key root.key -extfile ${extensions}`;
  return { like: new X509Certificate(pem).raw };
}

it('signs no CSR for an operator who is frozen while it waits for a token', async () => {
  const { pool, freezes, log } = broker.keys;
  broker.policyIs(`keys: [{ id: tls, keys: [${key}], rotation: { needs: certificate } }]`);
  const choose = pool.choose.bind(pool);
  vi.spyOn(pool, 'choose').mockImplementation(async (...all) => {
    vi.spyOn(freezes, 'isFrozen').mockImplementation((kind) => kind === 'workload');
    return await choose(...all);
  });
  await expect(broker.admin('CreateCsr', { key, dnsNames: ['web'] })).rejects.toMatchObject({
    reason: 'CREDENTIAL_FROZEN',
  });
  expect(log.uses.filter(({ operation }) => operation === 'sign-csr')).toEqual([]);
});

it('a CSR based on an existing certificate copies only its subject and SANs, and the SANs are audited', async () => {
  const text = await printed(
    await like('DNS:*.example.org,IP:127.0.0.1,IP:::1,URI:spiffe://example.org/web'),
  );
  expect(text).toContain('verify OK');
  expect(text).toMatch(/DC ?= ?org, CN ?= ?web, emailAddress ?= ?web@example.org/);
  expect(text).toContain(
    'DNS:*.example.org, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1, URI:spiffe://example.org/web',
  );
  expect(text).not.toMatch(/CA:TRUE|1\.2\.3\.4/);
  expect(broker.entries.at(-1).detail.alternativeNames).toContain('*.example.org');
});

it('builds a CSR with a subject, DNS names or both', async () => {
  expect(await printed({ subject: ['O=Example', 'CN=web'], dnsNames: ['web'] })).toMatch(
    /Example, CN ?= ?web.*DNS:web/s,
  );
  expect(await printed({ dnsNames: ['web'] })).toContain('Alternative Name: critical');
  expect(await printed({ subject: ['CN=web'] })).not.toContain('Alternative Name');
});

it('refuses to create a CSR if the subject or SANs are missing or malformed, or the key lacks `rotation.needs: certificate`', async () => {
  for (const [names, message] of [
    [{}, 'needs names'],
    [{ like: Buffer.from('hello') }, 'needs an X.509 certificate'],
    [{ like: Buffer.alloc(65_537) }, 'over 64 KiB'],
    [await like('otherName:1.2.3;OCT:bytes'), 'can be copied'],
    [{ ...(await like('DNS:web')), dnsNames: ['api'] }, 'copies all names'],
    [{ subject: ['CN=a\0b'] }, 'CN'],
    [{ subject: ['web'] }, 'TYPE=value'],
    [{ dnsNames: ['a b'] }, 'is malformed'],
    [{ dnsNames: [''] }, 'is malformed'],
    [{ dnsNames: Array(251).fill('web') }, '1 to 250 names'],
  ])
    await expect(csr(names)).rejects.toMatchObject({
      message: expect.stringContaining(message),
      reason: 'REQUEST_INVALID',
    });
  await expect(csr({ dnsNames: ['web'] }, false)).rejects.toThrow('rotation.needs: certificate');
  expect(broker.keys.log.uses).toEqual([]);
});

it('rotating a CA key warns that the new version needs a certificate, and callers cannot add DNS names to its CSR', async () => {
  const issuer = await ca.certifyKey(broker.keys.catalog.find(key, 1).objects[0].publicKey);
  Object.assign(broker.keys.policy, { certificateProfiles: [{ ...ROOT, issuer }] });
  await broker.admin('RotateKey', { key, reason: 'test' });
  expect(warningsOf(rotationAlarms(broker.rotating.rotations, Date.now())).join()).toContain(
    '`lastmile keys csr web/tls`',
  );
  await expectAlarm(
    'rotation-needs-issuer-certificate',
    rotationAlarms(broker.rotating.rotations, Date.now()),
  );
  expect(broker.notices).toMatchObject([{ type: 'rotation.waiting', key, version: 2, needs: 'certificate' }]);
  await expect(csr({ dnsNames: ['web'] })).rejects.toThrow('is an issuer');
  expect(await printed({})).toContain('CA:TRUE');
});

it.each(['/CN=web/unstructuredName=data', '/CN=a\tb'])(
  'does not copy the subject %j into a CSR',
  async (subject) => {
    const pem = execFileSync(
      'openssl',
      ['req', '-x509', '-newkey', 'ed25519', '-noenc', '-keyout', '-', '-subj', subject],
      { stdio: 'pipe' },
    );
    await expect(csr({ like: new X509Certificate(pem).raw })).rejects.toThrow('cannot be copied');
  },
);
