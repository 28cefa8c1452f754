// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { IdentityError } from '../identity.ts';
import { PssParametersError, readPssParameters } from './rsassa-pss.ts';
import { trustBundleFromPem } from './trust-bundle.ts';
import { verifyX509Svid } from './x509-svid.ts';

const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';

const SHA256 = '0609608648016503040201';
const SHA512 = '0609608648016503040203';
const SHA1 = '06052b0e03021a';
const MGF1 = '06092a864886f70d010108';
const NULL = '0500';

/** Wraps `parts` in a DER element, in hexadecimal. */
const value = (tag: string, ...parts: readonly string[]): string => {
  const content = parts.join('');
  return `${tag}${(content.length / 2).toString(16).padStart(2, '0')}${content}`;
};
const hash = (oid: string, parameters = NULL): string => value('a0', value('30', oid, parameters));
const mask = (oid: string, parameters = NULL): string =>
  value('a1', value('30', MGF1, value('30', oid, parameters)));
const salt = (hex: string): string => value('a2', value('02', hex));
const trailer = (hex: string): string => value('a3', value('02', hex));
const read = (...parts: readonly string[]) => readPssParameters(Buffer.from(value('30', ...parts), 'hex'));

describe('RSASSA-PSS parameters', () => {
  it.each([
    ['a salt as long as the hash', [hash(SHA256), mask(SHA256), salt('20')], ['sha256', 'sha256', 32]],
    [
      "the maximum salt length, which is OpenSSL's default",
      [hash(SHA256), mask(SHA256), salt('00de')],
      ['sha256', 'sha256', 222],
    ],
    ['no salt', [hash(SHA256), mask(SHA256), salt('00')], ['sha256', 'sha256', 0]],
    ['the default salt length omitted', [hash(SHA256), mask(SHA256)], ['sha256', 'sha256', 20]],
    ['no NULL', [hash(SHA256, ''), mask(SHA512, ''), salt('20')], ['sha256', 'sha512', 32]],
    ['NULL for only one hash', [hash(SHA512), mask(SHA256, ''), salt('40')], ['sha512', 'sha256', 64]],
    [
      'explicit default values',
      [hash(SHA256), mask(SHA256), salt('14'), trailer('01')],
      ['sha256', 'sha256', 20],
    ],
  ])('parses parameters with %s', (_, parts, [first, second, length]) => {
    expect(read(...parts)).toEqual({ hash: first, maskHash: second, saltLength: length });
  });

  it.each([
    ['that are empty and so imply SHA-1', [], 'has the hash SHA-1'],
    ['with SHA-1', [hash(SHA1), mask(SHA256), salt('20')], 'has the hash SHA-1'],
    ['with MGF1 over SHA-1, by default', [hash(SHA256), salt('20')], 'has MGF1 with the hash SHA-1'],
    [
      'with MGF1 over SHA-1, as Java does',
      [hash(SHA256), mask(SHA1), salt('20')],
      'has MGF1 with the hash SHA-1',
    ],
    ['with SHA-224', [hash('0609608648016503040204'), mask(SHA256)], 'has the hash SHA-224'],
    ['with SHA3-256', [hash('0609608648016503040208'), mask(SHA256)], 'has the hash of an unknown kind'],
    ['with another mask', [hash(SHA256), value('a1', value('30', SHA256, NULL))], 'other than MGF1'],
    ['with another trailer', [hash(SHA256), mask(SHA256), trailer('02')], 'has the trailer field 2'],
    [
      'with a salt too long for any key',
      [hash(SHA256), mask(SHA256), salt('7fffffff')],
      'has a salt of 2147483647 bytes',
    ],
    ['with a negative salt', [hash(SHA256), mask(SHA256), salt('ff')], 'not DER'],
    ['with a non-minimal integer encoding', [hash(SHA256), mask(SHA256), salt('0020')], 'not DER'],
    ['in the wrong order', [mask(SHA256), hash(SHA256)], 'not DER'],
    ['with a duplicate field', [hash(SHA256), hash(SHA256), mask(SHA256)], 'not DER'],
    [
      'with a hash that has parameters',
      [hash(SHA256, '020100'), mask(SHA256)],
      'has the hash sha256 with parameters',
    ],
  ])('rejects parameters %s, and gives the reason', (_, parts, message) => {
    expect(() => read(...parts)).toThrow(PssParametersError);
    expect(() => read(...parts)).toThrow(message);
  });

  it('rejects missing or truncated parameters, and trailing bytes', () => {
    expect(() => readPssParameters(undefined)).toThrow('has no parameters, which means the hash SHA-1');
    const whole = Buffer.from(value('30', hash(SHA256), mask(SHA256), salt('20')), 'hex');
    for (let length = 1; length < whole.length; length++)
      expect(() => readPssParameters(whole.subarray(0, length)), String(length)).toThrow(PssParametersError);
    expect(() => readPssParameters(Buffer.concat([whole, Buffer.of(5, 0)]))).toThrow('not DER');
  });
});

describe('a chain signed with RSASSA-PSS', () => {
  /** Creates a root and a leaf with the OpenSSL CLI, signed with these options. */
  function chain(...options: readonly string[]): { leaf: Buffer; root: string } {
    const scratch = mkdtempSync(join(tmpdir(), 'lastmile-pss-'));
    const path = (name: string): string => join(scratch, name);
    const openssl = (...args: readonly string[]) => execFileSync('openssl', args, { stdio: 'pipe' });
    try {
      const key = ['-newkey', 'rsa:2048', '-nodes'];
      const pss = ['-sigopt', 'rsa_padding_mode:pss', ...options];
      openssl(
        ...['req', '-x509', ...key, '-keyout', path('root.key'), '-subj', '/CN=root', ...pss],
        ...['-addext', 'keyUsage=critical,keyCertSign', '-out', path('root.pem')],
      );
      writeFileSync(
        path('ext'),
        `keyUsage=critical,digitalSignature\nbasicConstraints=critical,CA:FALSE\nsubjectAltName=URI:${WORKLOAD}\n`,
      );
      openssl(
        'req',
        '-new',
        ...key,
        '-keyout',
        path('leaf.key'),
        '-subj',
        '/CN=leaf',
        '-out',
        path('leaf.csr'),
      );
      openssl(
        ...[
          'x509',
          '-req',
          '-in',
          path('leaf.csr'),
          '-CA',
          path('root.pem'),
          '-CAkey',
          path('root.key'),
          ...pss,
        ],
        ...['-extfile', path('ext'), '-outform', 'DER', '-out', path('leaf.der')],
      );
      return { leaf: readFileSync(path('leaf.der')), root: readFileSync(path('root.pem'), 'utf8') };
    } finally {
      rmSync(scratch, { recursive: true, force: true });
    }
  }
  const verified = ({ leaf, root }: ReturnType<typeof chain>) =>
    verifyX509Svid([leaf], trustBundleFromPem('example.org', root), Date.now());

  it.each([
    ['OpenSSL’s default (maximum) salt length', []],
    ['a salt as long as the hash', ['-sigopt', 'rsa_pss_saltlen:digest']],
    ['a different MGF1 hash', ['-sigopt', 'rsa_mgf1_md:sha384']],
  ])('accepts a chain with %s, unless the signature is altered', (_, options) => {
    const made = chain(...options);
    expect(verified(made).spiffeId.id).toBe(WORKLOAD);
    made.leaf[made.leaf.length - 1]! ^= 1;
    expect(() => verified(made)).toThrow(IdentityError);
  });

  it('rejects MGF1 with SHA-1, and names it in the error', () => {
    expect(() => verified(chain('-sigopt', 'rsa_mgf1_md:sha1'))).toThrow(
      'signature algorithm RSASSA-PSS is not accepted as it has MGF1 with the hash SHA-1',
    );
  });
});
