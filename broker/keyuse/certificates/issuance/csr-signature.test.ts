import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { byCsr, CertificateFixture, issue, openssl } from '../../../../test/fakes/certificate-fixture.ts';
import { parseCsr } from './csr.ts';

/** F14: the proof of possession is verified with the parameters that it names, as OpenSSL's command line makes them. */

let fixture: CertificateFixture;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
  openssl('genrsa', '-out', fixture.path('rsa.pem'), '2048');
});
afterAll(() => fixture.close());

const PSS = ['-sigopt', 'rsa_padding_mode:pss'];
const salt = (length: string): string[] => ['-sigopt', `rsa_pss_saltlen:${length}`];
const mask = (hash: string): string[] => ['-sigopt', `rsa_mgf1_md:${hash}`];

function csr(...options: readonly string[]): Buffer {
  openssl(
    ...['req', '-new', '-key', fixture.path('rsa.pem'), '-subj', '/CN=x', ...options],
    ...['-outform', 'DER', '-out', fixture.path('pss.csr')],
  );
  return readFileSync(fixture.path('pss.csr'));
}

describe('F14: a CSR that is signed with RSASSA-PSS', () => {
  test.each([
    ['and OpenSSL’s usual salt, the longest', []],
    ['and a salt as long as the hash', salt('digest')],
    ['and the longest salt', salt('max')],
    ['and no salt', salt('0')],
    ['and the salt that goes without saying', salt('20')],
    ['and SHA-384', ['-sha384']],
    ['and SHA-512, the longest salt', ['-sha512', ...salt('max')]],
    ['and a mask of another hash', mask('sha512')],
    ['and a mask of a shorter hash', ['-sha512', ...mask('sha256'), ...salt('33')]],
  ])('%s is taken', async (_, options) => {
    const der = csr(...PSS, ...options);
    const leaf = await issue(fixture.root, fixture.web(), byCsr(der));
    expect(fixture.verified(leaf, fixture.rootPem)).toContain('OK');
    // The signature is looked at, and not only its parameters.
    const altered = Buffer.from(der);
    altered[altered.length - 1]! ^= 1;
    expect(() => parseCsr(altered)).toThrow('does not verify');
  });

  test.each([
    ['SHA-1', ['-sha1'], 'has the hash SHA-1'],
    ['MGF1 over SHA-1', mask('sha1'), 'has MGF1 with the hash SHA-1'],
    ['SHA-224', ['-sha224'], 'has the hash SHA-224'],
  ])('over %s is refused by that name', (_, options, message) => {
    expect(() => parseCsr(csr(...PSS, ...options))).toThrow(`signature of the CSR, RSASSA-PSS, ${message}`);
  });

  test('of another salt than it says does not verify', () => {
    const der = csr(...PSS, ...salt('32'));
    const at = der.lastIndexOf(Buffer.from('a203020120', 'hex'));
    expect(at).toBeGreaterThan(0);
    der[at + 4] = 31;
    expect(() => parseCsr(der)).toThrow('does not verify');
  });
});

test('F14: a CSR that is signed otherwise is refused with the name of the algorithm', () => {
  expect(() => parseCsr(csr('-sha1'))).toThrow('1.2.840.113549.1.1.5, which is not accepted');
  expect(() => parseCsr(csr('-sha224'))).toThrow('1.2.840.113549.1.1.14, which is not accepted');
});

test('F14: a CSR for a key of RSASSA-PSS alone is refused with the kind of the key', () => {
  openssl('genpkey', '-algorithm', 'rsa-pss', '-out', fixture.path('rsa-pss.pem'));
  openssl(
    ...['req', '-new', '-key', fixture.path('rsa-pss.pem'), '-subj', '/CN=x', '-outform', 'DER'],
    ...['-out', fixture.path('rsa-pss.csr')],
  );
  expect(() => parseCsr(readFileSync(fixture.path('rsa-pss.csr')))).toThrow(
    'public key is of the kind rsa-pss',
  );
});
