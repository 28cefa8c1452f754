// @module-tag heavy

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  byCsr,
  CertificateFixture,
  issue,
  openssl,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { parseCsr } from './csr.ts';

/** The proof of possession is verified with its declared parameters. The CSRs come from the OpenSSL CLI. */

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
    ...['req', '-new', '-key', fixture.path('rsa.pem'), '-subj', '/CN=a service', ...options],
    ...['-outform', 'DER', '-out', fixture.path('pss.csr')],
  );
  return readFileSync(fixture.path('pss.csr'));
}

describe('a CSR signed with RSASSA-PSS', () => {
  test.each([
    ['OpenSSL’s default (maximum) salt length', []],
    ['a salt as long as the hash', salt('digest')],
    ['the maximum salt length', salt('max')],
    ['no salt', salt('0')],
    ['the ASN.1 default salt length', salt('20')],
    ['SHA-384', ['-sha384']],
    ['SHA-512 and the maximum salt length', ['-sha512', ...salt('max')]],
    ['a different MGF1 hash', mask('sha512')],
    ['a shorter MGF1 hash', ['-sha512', ...mask('sha256'), ...salt('33')]],
  ])('accepts a signature with %s', async (_, options) => {
    const der = csr(...PSS, ...options);
    const leaf = await issue(fixture.root, fixture.web(), byCsr(der));
    expect(fixture.verified(leaf, fixture.rootPem)).toContain('OK');
    // The signature itself is verified, not just its parameters.
    const altered = Buffer.from(der);
    altered[altered.length - 1]! ^= 1;
    expect(() => parseCsr(altered)).toThrow('does not verify');
  });

  test.each([
    ['SHA-1', ['-sha1'], 'has the hash SHA-1'],
    ['MGF1 over SHA-1', mask('sha1'), 'has MGF1 with the hash SHA-1'],
    ['SHA-224', ['-sha224'], 'has the hash SHA-224'],
  ])('rejects %s, and names it in the error', (_, options, message) => {
    expect(() => parseCsr(csr(...PSS, ...options))).toThrow(`signature of the CSR, RSASSA-PSS, ${message}`);
  });

  test('rejects a salt length that differs from the declared one', () => {
    const der = csr(...PSS, ...salt('32'));
    const at = der.lastIndexOf(Buffer.from('a203020120', 'hex'));
    expect(at).toBeGreaterThan(0);
    der[at + 4] = 31;
    expect(() => parseCsr(der)).toThrow('does not verify');
  });
});

test('rejects a CSR with an unsupported signature algorithm, and reports its OID', () => {
  expect(() => parseCsr(csr('-sha1'))).toThrow('1.2.840.113549.1.1.5, which is not accepted');
  expect(() => parseCsr(csr('-sha224'))).toThrow('1.2.840.113549.1.1.14, which is not accepted');
});

test('rejects a CSR for a PSS-only RSA key, and names the key type', () => {
  openssl('genpkey', '-algorithm', 'rsa-pss', '-out', fixture.path('rsa-pss.pem'));
  openssl(
    ...['req', '-new', '-key', fixture.path('rsa-pss.pem'), '-subj', '/CN=a service', '-outform', 'DER'],
    ...['-out', fixture.path('rsa-pss.csr')],
  );
  expect(() => parseCsr(readFileSync(fixture.path('rsa-pss.csr')))).toThrow(
    'public key is of the kind rsa-pss',
  );
});
