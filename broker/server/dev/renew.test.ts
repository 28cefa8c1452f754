// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { createPublicKey, X509Certificate } from 'node:crypto';
import {
  appendFileSync,
  chmodSync,
  lstatSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { createDevelopmentCa, issueX509Svid, type PemPair } from '../ca/pki.ts';
import { createInstance } from './instance.ts';
import { renewSvids } from './renew.ts';

const DAY_MS = 24 * 60 * 60 * 1000;
const NOW = Date.UTC(2030, 0, 15);
/** Every SVID of the instance has nine days left. */
const DUE = NOW + 21 * DAY_MS;
const OURS = ['auditor', 'billing', 'broker', 'operator', 'payments'];

let parent: string;
let directory: string;
beforeEach(async () => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-renew-'));
  directory = join(parent, 'instance');
  await createInstance({
    directory,
    tokens: [],
    module: '/usr/lib/softhsm/libsofthsm2.so',
    now: NOW,
    initialiseToken: async () => undefined,
    createKeys: async () => undefined,
  });
});
afterEach(() => rmSync(parent, { recursive: true }));

const pki = (name: string): string => join(directory, 'pki', name);
const certificate = (name: string): X509Certificate => new X509Certificate(readFileSync(pki(`${name}.crt`)));

async function readCa(): Promise<PemPair> {
  return { certificatePem: readFileSync(pki('ca.crt'), 'utf8'), keyPem: readFileSync(pki('ca.key'), 'utf8') };
}

/** Replaces a certificate file with `pem`, and asserts that renewal leaves it unchanged. */
async function staysAsItIs(name: string, pem: string): Promise<void> {
  writeFileSync(pki(`${name}.crt`), pem);
  const { renewed, left } = await renewSvids(directory, DUE);
  expect(readFileSync(pki(`${name}.crt`), 'utf8')).toBe(pem);
  expect(renewed).not.toContain(name);
  expect(left.map((file) => file.name)).toEqual([name]);
}

describe('renewSvids', () => {
  test('renews certificates that expire within ten days, keeping their keys and names', async () => {
    const before = certificate('broker');
    expect(await renewSvids(directory, NOW + 19 * DAY_MS)).toEqual({ renewed: [], left: [] });
    expect(certificate('broker').raw).toEqual(before.raw);

    const { renewed } = await renewSvids(directory, DUE);
    expect([...renewed].sort()).toEqual(OURS);
    expect(certificate('broker').subjectAltName).toBe(before.subjectAltName);
    expect(certificate('broker').subject).toBe(before.subject);
    expect(certificate('broker').publicKey.equals(before.publicKey)).toBe(true);
    expect(certificate('broker').checkIssued(certificate('ca'))).toBe(true);
    expect(certificate('broker').validToDate.getTime()).toBe(NOW + 51 * DAY_MS);
    expect(await renewSvids(directory, DUE)).toEqual({ renewed: [], left: [] });
  });

  test('preserves file modes and symlinks', async () => {
    chmodSync(pki('payments.crt'), 0o644);
    renameSync(pki('billing.crt'), join(parent, 'elsewhere.crt'));
    symlinkSync(join(parent, 'elsewhere.crt'), pki('billing.crt'));
    await renewSvids(directory, DUE);
    expect(statSync(pki('payments.crt')).mode & 0o777).toBe(0o644);
    expect(lstatSync(pki('billing.crt')).isSymbolicLink()).toBe(true);
    expect(certificate('billing').validToDate.getTime()).toBe(NOW + 51 * DAY_MS);
  });

  test('neither reads nor replaces a certificate that is commented out', async () => {
    const comment = `# ${readFileSync(pki('billing.crt'), 'utf8')}`;
    writeFileSync(pki('payments.crt'), comment + readFileSync(pki('payments.crt'), 'utf8'));
    expect((await renewSvids(directory, DUE)).renewed).toContain('payments');
    expect(readFileSync(pki('payments.crt'), 'utf8').startsWith(comment)).toBe(true);
    expect(certificate('payments').validToDate.getTime()).toBe(NOW + 51 * DAY_MS);
  });

  test("renews without access to the workload's private key", async () => {
    rmSync(pki('payments.key'));
    expect((await renewSvids(directory, DUE)).renewed).toContain('payments');
  });

  test('refuses to run outside a development instance', async () => {
    rmSync(pki('DEVELOPMENT'));
    await expect(renewSvids(directory, NOW + 25 * DAY_MS)).rejects.toMatchObject({
      reason: 'NOT_A_DEVELOPMENT_INSTANCE',
    });
  });

  test('renews nothing and reports the reason if the CA has expired', async () => {
    const { renewed, left } = await renewSvids(directory, NOW + 20 * 365 * DAY_MS);
    expect(renewed).toEqual([]);
    expect(left.map(({ name }) => name).sort()).toEqual(OURS);
    for (const { why } of left) expect(why).toContain('the development CA has expired');
  });
});

describe('renewal of certificate files that other tools issued or modified', () => {
  test('does not renew a broker certificate that another CA issued, even if it has the expected SPIFFE ID and DNS name', async () => {
    const spire = await createDevelopmentCa('example.org', NOW);
    const { certificatePem } = await issueX509Svid(
      spire,
      { spiffeId: 'spiffe://example.org/lastmile/broker', dnsNames: ['lastmile.internal'] },
      NOW,
    );
    await staysAsItIs('broker', certificatePem);
    const { left } = await renewSvids(directory, DUE);
    expect(left).toMatchObject([{ name: 'broker', why: expect.stringContaining('not issued by') }]);
  });

  test('skips a certificate that names the development CA as issuer but was signed by another key', async () => {
    const impostor = await createDevelopmentCa('example.org', NOW);
    const svid = await issueX509Svid(impostor, { spiffeId: 'spiffe://example.org/ns/payments/sa/api' }, NOW);
    expect(new X509Certificate(svid.certificatePem).issuer).toBe(certificate('ca').subject);
    await staysAsItIs('payments', svid.certificatePem);
  });

  test('skips a chain file, because renewal would drop the rest of the chain', async () => {
    await staysAsItIs(
      'payments',
      readFileSync(pki('payments.crt'), 'utf8') + readFileSync(pki('ca.crt'), 'utf8'),
    );
  });

  test.each([
    ['an empty file', ''],
    ['a file without a certificate', 'to be done\n'],
    ['a truncated certificate', '-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n'],
  ])('leaves a certificate file unchanged in this case: %s', async (_what, text) => {
    await staysAsItIs('payments', text);
  });

  test('skips an intermediate CA certificate', async () => {
    writeFileSync(join(parent, 'extensions'), 'basicConstraints=critical,CA:TRUE\n');
    const openssl = (...args: string[]): void => {
      execFileSync('openssl', args, { cwd: parent, stdio: 'pipe' });
    };
    openssl(
      'req',
      '-newkey',
      'ec',
      '-pkeyopt',
      'ec_paramgen_curve:P-256',
      '-nodes',
      '-keyout',
      'sub.key',
      '-subj',
      '/CN=sub',
      '-out',
      'sub.csr',
    );
    openssl(
      'x509',
      '-req',
      '-in',
      'sub.csr',
      '-CA',
      pki('ca.crt'),
      '-CAkey',
      pki('ca.key'),
      '-set_serial',
      '7',
      '-days',
      '1',
      '-extfile',
      'extensions',
      '-out',
      'sub.crt',
    );
    const left = await renewAt(Date.now(), 'sub', readFileSync(join(parent, 'sub.crt'), 'utf8'));
    expect(left).toEqual(['sub']);
  });

  /** Renews at the real time, because OpenSSL signs with the machine's clock. */
  async function renewAt(now: number, name: string, pem: string): Promise<string[]> {
    writeFileSync(pki(`${name}.crt`), pem);
    const result = await renewSvids(directory, now);
    expect(readFileSync(pki(`${name}.crt`), 'utf8')).toBe(pem);
    return result.left.map((file) => file.name).filter((found) => found === name);
  }

  test('renews nothing if the CA certificate does not match the CA key', async () => {
    const spire = await createDevelopmentCa('example.org', NOW);
    writeFileSync(pki('ca.crt'), spire.certificatePem);
    const { certificatePem } = await issueX509Svid(
      spire,
      { spiffeId: 'spiffe://example.org/lastmile/broker' },
      NOW,
    );
    writeFileSync(pki('broker.crt'), certificatePem);
    const { renewed, left } = await renewSvids(directory, DUE);
    expect(renewed).toEqual([]);
    expect(left.map(({ name }) => name).sort()).toEqual(OURS);
    expect(readFileSync(pki('broker.crt'), 'utf8')).toBe(certificatePem);
  });

  test('renews nothing under a non-development CA, even with its key', async () => {
    execFileSync(
      'openssl',
      [
        'req',
        '-x509',
        '-newkey',
        'ec',
        '-pkeyopt',
        'ec_paramgen_curve:P-256',
        '-nodes',
        '-keyout',
        pki('ca.key'),
        '-subj',
        '/CN=Example corporate CA',
        '-days',
        '3650',
        '-out',
        pki('ca.crt'),
      ],
      { stdio: 'pipe' },
    );
    expect((await renewSvids(directory, DUE)).renewed).toEqual([]);
  });

  test('skips a dangling symlink', async () => {
    rmSync(pki('payments.crt'));
    symlinkSync(join(parent, 'unmounted', 'svid.pem'), pki('payments.crt'));
    const { renewed, left } = await renewSvids(directory, DUE);
    expect(renewed).toHaveLength(4);
    expect(left).toEqual([{ name: 'payments', why: 'it cannot be read: ENOENT' }]);
    expect(lstatSync(pki('payments.crt')).isSymbolicLink()).toBe(true);
  });

  test('renews nothing and does not throw if the CA key is missing', async () => {
    rmSync(pki('ca.key'));
    const before = OURS.map((name) => certificate(name).raw);
    const { renewed, left } = await renewSvids(directory, DUE);
    expect(renewed).toEqual([]);
    expect(left.map(({ name }) => name).sort()).toEqual(OURS);
    expect(OURS.map((name) => certificate(name).raw)).toEqual(before);
  });

  test("renews only the development CA's certificates if the bundle has several roots", async () => {
    const spire = await createDevelopmentCa('example.org', NOW);
    const bundle = spire.certificatePem + (await readCa()).certificatePem;
    writeFileSync(pki('ca.crt'), bundle);
    const foreign = await issueX509Svid(spire, { spiffeId: 'spiffe://example.org/ns/payments/sa/api' }, NOW);
    writeFileSync(pki('payments.crt'), foreign.certificatePem);
    const { renewed, left } = await renewSvids(directory, DUE);
    expect([...renewed].sort()).toEqual(OURS.filter((name) => name !== 'payments'));
    expect(left.map(({ name }) => name)).toEqual(['payments']);
    expect(readFileSync(pki('ca.crt'), 'utf8')).toBe(bundle);
  });

  test('preserves the key and extensions of a certificate issued with other tools', async () => {
    writeFileSync(
      join(parent, 'extensions'),
      'subjectAltName=URI:spiffe://example.org/ns/x/sa/y,email:x@example.org\nbasicConstraints=critical,CA:FALSE\n1.3.6.1.4.1.55555.1=ASN1:UTF8String:of its owner\n',
    );
    const openssl = (...args: string[]): void => {
      execFileSync('openssl', args, { cwd: parent, stdio: 'pipe' });
    };
    openssl('req', '-newkey', 'rsa:2048', '-nodes', '-keyout', 'x.key', '-subj', '/CN=x', '-out', 'x.csr');
    openssl(
      'x509',
      '-req',
      '-in',
      'x.csr',
      '-CA',
      pki('ca.crt'),
      '-CAkey',
      pki('ca.key'),
      '-set_serial',
      '9',
      '-days',
      '1',
      '-extfile',
      'extensions',
      '-out',
      pki('x.crt'),
    );
    const now = Date.now();
    expect((await renewSvids(directory, now)).renewed).toEqual(['x']);
    const text = execFileSync('openssl', ['x509', '-in', pki('x.crt'), '-noout', '-text'], {
      encoding: 'utf8',
    });
    expect(text).toContain('email:x@example.org');
    expect(text).toContain('of its owner');
    expect(text).toContain('rsaEncryption');
    expect(certificate('x').checkIssued(certificate('ca'))).toBe(true);
    expect(certificate('x').verify(certificate('ca').publicKey)).toBe(true);
    expect(createPublicKey(readFileSync(join(parent, 'x.key'))).equals(certificate('x').publicKey)).toBe(
      true,
    );
    expect(certificate('x').validToDate.getTime()).toBeGreaterThan(now + 29 * DAY_MS);
  });

  test('preserves text after a certificate, and leaves no temporary files', async () => {
    appendFileSync(pki('payments.crt'), 'note of its owner\n');
    await renewSvids(directory, DUE);
    expect(readFileSync(pki('payments.crt'), 'utf8')).toMatch(/END CERTIFICATE-----\nnote of its owner\n$/);
    const names = execFileSync('ls', ['-A', pki('.')], { encoding: 'utf8' })
      .trim()
      .split('\n');
    expect(names.filter((name) => name.startsWith('.'))).toEqual([]);
  });
});
