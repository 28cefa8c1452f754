// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, expect, test } from 'vitest';
import { findDevelopmentRoot } from '../../../../common/config/file-checks.ts';
import { createCa, issueX509Svid } from '../../../../server/ca/pki.ts';
import { identityFiles } from './identity-files.ts';
import { isIssuedBy, openCa } from './own-ca.ts';
import { readPassphrase } from './passphrase.ts';

const cwd = mkdtempSync(join(tmpdir(), 'own-ca-'));
afterAll(() => rmSync(cwd, { recursive: true }));
const PASSPHRASE = 'a long $passphrase é';
const spiffeId = 'spiffe://example.org/orders';
const openssl = (line: string) => execFileSync('openssl', line.split(' '), { cwd, stdio: 'pipe' });
function typing(text: string | Buffer, isTTY = true) {
  const stdin = Object.assign(new PassThrough().end(text), { isTTY });
  return { cwd, env: { HOME: cwd }, stdin, stdout: new PassThrough(), stderr: new PassThrough() };
}
const creator = typing(`${PASSPHRASE}\r${PASSPHRASE}\r`);
const ca = await openCa(creator, {}, 'example.org');

test('the prompt does not echo the passphrase', async () => {
  expect((await creator.stderr.end().toArray()).join('')).toBe('New CA passphrase: \nRepeat it: \n');
});

test('stores the CA key with mode 0600, encrypted so that only the passphrase decrypts it', async () => {
  writeFileSync(join(cwd, 'passphrase'), `${PASSPHRASE}\n`);
  expect(statSync(join(cwd, 'lastmile-ca/ca.key')).mode & 0o777).toBe(0o600);
  const key = createPrivateKey(openssl('pkey -in lastmile-ca/ca.key -passin file:passphrase'));
  expect(new X509Certificate(ca.certificate).checkPrivateKey(key)).toBe(true);
  await expect(openCa(typing('wrong\r'), {})).rejects.toThrow('the passphrase is wrong');
});

test.each([
  ['at least 12', typing('short\rshort\r')],
  ['not valid UTF-8', typing(Buffer.from(`${PASSPHRASE}\r${PASSPHRASE}\r`, 'latin1'))],
  ['differ', typing(`${PASSPHRASE}\rother\r`)],
  ['no passphrase', typing('\x03')],
  ['not a terminal', typing('', false)],
])('rejects an unusable new passphrase for the CA key with the error: %s', async (message, context) => {
  await expect(readPassphrase(context, undefined, true)).rejects.toThrow(message);
});

test.each(['ed25519', 'rsa:2048 -outform DER'])(
  "issues a certificate for a CSR's public key but ignores the names that the CSR requests: %s",
  async (kind) => {
    const csr = openssl(
      `req -new -newkey ${kind} -noenc -keyout key -subj /CN=x -addext subjectAltName=URI:spiffe://example.org/admin`,
    );
    const certificate = new X509Certificate((await ca.issue({ spiffeId, csr })).certificate);
    expect(certificate.subjectAltName).toBe(`URI:${spiffeId}`);
    expect(certificate.checkPrivateKey(createPrivateKey(readFileSync(join(cwd, 'key'))))).toBe(true);
    expect(isIssuedBy(certificate, ca.certificate)).toBe(true);
  },
);

test.each([
  [{ spiffeId: 'spiffe://other.org/a' }, 'issues IDs of the form'],
  [{ spiffeId: 'spiffe://example.org' }, 'issues IDs of the form'],
  [{ spiffeId: `${spiffeId};$(id)` }, 'issues IDs of the form'],
  [{ dnsNames: ['a b'] }, 'is not a DNS name'],
  [{ csr: 'text' }, 'CSR'],
])(
  'the bootstrap CA rejects the invalid certificate request %j with a usage error',
  async (change, message) => {
    await expect(ca.issue({ spiffeId, ...change })).rejects.toMatchObject({
      message: expect.stringContaining(message),
      exitCode: 2,
    });
  },
);

test('does not mistake the CA of the trust domain development.example.org for a development-only root', async () => {
  const { certificate } = await openCa(creator, { caDir: 'other' }, 'development.example.org', PASSPHRASE);
  writeFileSync(join(cwd, 'root.pem'), certificate);
  expect(findDevelopmentRoot(join(cwd, 'root.pem'))).toBeUndefined();
});

test('the CA renews neither itself nor a certificate from another CA of the same name', async () => {
  const other = await createCa('Lastmile bootstrap CA', 'example.org', Date.now());
  const { certificatePem } = await issueX509Svid(other, { spiffeId }, Date.now());
  for (const pem of [certificatePem, ca.certificate])
    expect(await ca.renew(new X509Certificate(pem))).toBeUndefined();
});

test('rejects a CSR whose signature is invalid, and a file with two CSRs', async () => {
  const request = 'req -new -newkey ed25519 -noenc -keyout key -subj /CN=x';
  const csr = openssl(`${request} -outform DER`);
  csr[csr.length - 10] ^= 1;
  await expect(ca.issue({ spiffeId, csr })).rejects.toThrow('signature');
  await expect(ca.issue({ spiffeId, csr: `${openssl(request)}${openssl(request)}` })).rejects.toThrow(
    'exactly one CSR',
  );
});

test('does not open a CA whose certificate has expired or is for another key', async () => {
  const expired = await createCa('Lastmile bootstrap CA', 'example.org', Date.UTC(2001, 0));
  for (const certificate of [expired.certificatePem, ca.certificate]) {
    writeFileSync(join(cwd, 'ca.key'), `${expired.keyPem}\n${certificate}`);
    await expect(openCa(creator, { caDir: '.' }, undefined, PASSPHRASE)).rejects.toThrow(
      'has expired, or belongs to another key',
    );
  }
});

test('keeps an existing certificate only if its CA, SPIFFE ID and key are the expected ones', async () => {
  const paths = { certificate: join(cwd, 'kept.pem'), key: join(cwd, 'kept_key.pem') };
  function keep({ certificate, key }) {
    writeFileSync(paths.certificate, certificate);
    writeFileSync(paths.key, key);
    return identityFiles(ca, paths, spiffeId);
  }
  const own = await ca.issue({ spiffeId });
  const renamed = await ca.issue({ spiffeId: `${spiffeId}-2` });
  const foreign = await issueX509Svid(
    await createCa('Other', 'example.org', Date.now()),
    { spiffeId },
    Date.now(),
  );
  expect(await keep(own)).toEqual([]);
  for (const files of [
    renamed,
    { ...own, key: renamed.key },
    { certificate: foreign.certificatePem, key: foreign.keyPem },
  ])
    await expect(keep(files)).rejects.toThrow('nothing was written');
});
