// @module-tag heavy

import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  byCsr,
  CertificateFixture,
  DAY,
  input,
  issue,
  NOW,
  ROOT,
  SELF,
  spkiOf,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { typedSigner } from '../../../../test/fakes/key-use/typed-signer.ts';
import { checkProfile } from './certificate-lint.ts';
import type { CertificateProfile } from './certificate-profile.ts';
import { certificateRequest } from './sign-certificate.ts';

/** Tests requests that a profile rejects, and invalid profiles. `fixture.web` defines the allowed names. */

let fixture: CertificateFixture;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
});
afterAll(() => fixture.close());

describe('profile enforcement', () => {
  test.each([
    ['a name of another domain', '/CN=a service', 'DNS:api.example.com'],
    ['a name one label too deep', '/CN=a service', 'DNS:a.b.svc.example.org'],
    ['a wildcard', '/CN=a service', 'DNS:*.svc.example.org'],
    ['the bare parent domain of a `**` DNS pattern', '/CN=a service', 'DNS:apps.example.org'],
    ['an address of another network', '/CN=a service', 'IP:11.0.0.1'],
    ['an IPv6 address of another network', '/CN=a service', 'IP:2001:db9::1'],
    ['an IPv4-mapped IPv6 address', '/CN=a service', 'IP:::ffff:10.0.0.1'],
    ['another SPIFFE ID', '/CN=a service', 'URI:spiffe://example.com/ns/a/sa/b'],
    ['a SPIFFE ID with a dot segment', '/CN=a service', 'URI:spiffe://example.org/ns/a/sa/../x'],
    [
      'two URIs, one of them a SPIFFE ID',
      '/CN=a service',
      'URI:spiffe://example.org/ns/a/sa/b,URI:urn:example:one',
    ],
    ['a URI with path traversal', '/CN=a service', 'URI:https://example.org/services/../admin'],
    [
      'a URI with percent-encoded path traversal',
      '/CN=a service',
      'URI:https://example.org/services/%2e%2e/admin',
    ],
    ['a URI of another host', '/CN=a service', 'URI:https://example.org.evil.example/services/a'],
    ['an email address of another domain', '/CN=a service', 'email:a@example.com'],
    ['an email address with two domains', '/CN=a service', 'email:a@evil.example@example.org'],
    ['a registered ID', '/CN=a service', 'RID:1.2.3.4'],
    ['a subject attribute that the profile does not list', '/CN=a service/L=Berlin', ''],
    ['another organisation', '/CN=a service/O=Another', ''],
    ['a duplicate common name', '/CN=a service/CN=y', ''],
    ['an unknown subject attribute', '/CN=a service/emailAddress=a@example.org', ''],
    ['a hostname CN that is not among the SANs', '/CN=bank.example', 'DNS:api.svc.example.org'],
    ['a name that ends in a number', '/CN=a service', 'DNS:10.0.0.1'],
    ['a name with an underscore', '/CN=a service', 'DNS:a_b.svc.example.org'],
    ['a name with a trailing dot', '/CN=a service', 'DNS:a.svc.example.org.'],
  ])('refuses to issue a certificate for a CSR with %s', async (_, subject, names) => {
    expect(await fixture.refusal(fixture.web(), byCsr(fixture.csr(subject, names)))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  test.each([
    ['DNS names at any depth under a `**` pattern', 'DNS:a.b.apps.example.org,DNS:a.apps.example.org'],
    ['a URI below a prefix', 'URI:https://example.org/services/a/b'],
    ['an exact URI', 'URI:urn:example:one'],
  ])('issues a valid certificate for CSR names that the certificate profile allows: %s', async (_, names) => {
    expect(
      fixture.verified(
        await issue(fixture.root, fixture.web(), byCsr(fixture.csr('/CN=a service', names))),
        fixture.rootPem,
      ),
    ).toContain('OK');
  });

  test('accepts a wildcard if the profile enables wildcards', async () => {
    const leaf = await issue(
      fixture.root,
      fixture.web({ wildcards: true }),
      byCsr(fixture.csr('/CN=a service', 'DNS:*.svc.example.org')),
    );
    expect(leaf.subjectAltName).toBe('DNS:*.svc.example.org');
  });

  test('rejects a lifetime above the maximum', async () => {
    expect(
      await fixture.refusal(fixture.web(), byCsr(fixture.csr('/CN=a service', '')), {
        lifetimeSeconds: 30 * DAY + 1,
      }),
    ).toMatchObject({
      message: `the profile allows at most ${30 * DAY} seconds`,
    });
  });

  test('rejects a bare public key if the profile requires proof of possession', async () => {
    const applicant = { ...SELF, spki: typedSigner('ES256').key.publicKey };
    expect((await fixture.refusal(fixture.web(), applicant)).message).toContain('requires a CSR');
    const leaf = await issue(fixture.root, fixture.web({ possession: 'none' }), {
      ...applicant,
      subject: [{ type: 'CN', value: 'a service' }],
    });
    expect(fixture.verified(leaf, fixture.rootPem)).toContain('OK');
  });

  test.each(['', ' x', 'x ', 'a\u202eb', 'a\u0000b', 'e\u0301', 'x'.repeat(65)])(
    'rejects a certificate request with the invalid common name %j',
    async (value) => {
      const applicant = {
        ...SELF,
        spki: typedSigner('ES256').key.publicKey,
        subject: [{ type: 'CN', value }],
      };
      expect(await fixture.refusal(fixture.web({ possession: 'none' }), applicant)).toMatchObject({
        reason: 'REQUEST_INVALID',
      });
    },
  );

  test('rejects subject attributes named after Object.prototype members', async () => {
    for (const type of ['constructor', '__proto__', 'toString']) {
      const applicant = {
        ...SELF,
        spki: typedSigner('ES256').key.publicKey,
        subject: [{ type, value: 'x' }],
      };
      expect(await fixture.refusal(fixture.web({ possession: 'none' }), applicant)).toMatchObject({
        reason: 'REQUEST_INVALID',
      });
    }
  });
});

describe('a hostname in the common name', () => {
  const HOSTS = ['bank.example', 'BANK.example', '*.bank.example', 'bank.example.', '10.0.0.9', 'localhost'];
  const refused = (more: object, cn: string) => {
    const { extKeyUsage: _usual, ...web } = fixture.web();
    return fixture.refusal({ ...web, ...more }, byCsr(fixture.csr(`/CN=${cn}`, 'DNS:api.svc.example.org')));
  };
  test.each([
    ['absent, which also allows server use', {}],
    ['a list that includes serverAuth', { extKeyUsage: ['clientAuth', 'serverAuth'] }],
    ['the serverAuth OID', { extKeyUsage: ['1.3.6.1.5.5.7.3.1'] }],
    ['Netscape SGC, which old clients treat as serverAuth', { extKeyUsage: ['2.16.840.1.113730.4.1'] }],
    ['Microsoft SGC, which old clients treat as serverAuth', { extKeyUsage: ['1.3.6.1.4.1.311.10.3.3'] }],
  ])('requires a matching SAN if the EKU is %s', async (_what, more) => {
    for (const cn of HOSTS) {
      expect(await refused(more, cn), cn).toMatchObject({
        reason: 'REQUEST_INVALID',
        message: expect.stringContaining('CN of the subject is a host that is not among the names'),
      });
    }
  });

  test('accepts a CN that matches a SAN, is not a hostname, or is not for a server', async () => {
    const { extKeyUsage: _usual, ...web } = fixture.web();
    for (const [profile, cn] of [
      [web, 'API.svc.example.org'],
      [web, 'payments api'],
      [web, '10.0.0.9'],
      [{ ...web, extKeyUsage: ['clientAuth', '1.2.3.4'] }, 'bank.example'],
    ] as const) {
      const leaf = await issue(
        fixture.root,
        profile,
        byCsr(fixture.csr(`/CN=${cn}`, 'DNS:api.svc.example.org,IP:10.0.0.9')),
      );
      expect(leaf.subject).toContain(`CN=${cn}`);
    }
  });
});

describe('subject public key validation', () => {
  const bare = (spki: Uint8Array) => fixture.refusal(fixture.web({ possession: 'none' }), { ...SELF, spki });
  test.each([
    ['RSA of 1024 bits', () => generateKeyPairSync('rsa', { modulusLength: 1024 })],
    ['RSA with the exponent 3', () => generateKeyPairSync('rsa', { modulusLength: 2048, publicExponent: 3 })],
    ['secp256k1', () => generateKeyPairSync('ec', { namedCurve: 'secp256k1' })],
    ['P-224', () => generateKeyPairSync('ec', { namedCurve: 'P-224' })],
    ['X25519', () => generateKeyPairSync('x25519')],
    ['Ed448', () => generateKeyPairSync('ed448')],
    ['DSA', () => generateKeyPairSync('dsa', { modulusLength: 1024, divisorLength: 160 })],
    [
      'EC with explicit parameters',
      () => generateKeyPairSync('ec', { namedCurve: 'P-256', paramEncoding: 'explicit' }),
    ],
  ])('rejects %s', async (_, pair) => {
    expect(await bare(spkiOf((pair() as { publicKey: KeyObject }).publicKey))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  test('rejects the issuer’s own key', async () => {
    expect((await bare(fixture.root.key.publicKey)).message).toContain("the issuer's own key");
  });

  test('rejects trailing bytes after the key', async () => {
    const spki = Buffer.concat([typedSigner('ES256').key.publicKey, Buffer.of(0)]);
    expect(await bare(spki)).toMatchObject({ reason: 'REQUEST_INVALID' });
  });

  test('rejects an EC key for keyEncipherment', async () => {
    expect(
      (
        await fixture.refusal(
          fixture.web({ keyUsage: ['keyEncipherment'] }),
          byCsr(fixture.csr('/CN=a service', '')),
        )
      ).message,
    ).toContain('keyEncipherment');
  });
});

describe('profile validation', () => {
  test.each<[string, Partial<CertificateProfile>, string]>([
    ['a SPIFFE ID pattern without a path', { names: { uri: ['spiffe://*'] } }, 'names.uri'],
    ['a wildcard inside a segment', { names: { uri: ['spiffe://example.org/a*'] } }, 'names.uri'],
    ["a wildcard in a URI's host", { names: { uri: ['https://*.example.org/'] } }, 'names.uri'],
    ['an upper-case domain', { names: { dns: ['*.Example.org'] } }, 'names.dns'],
    ['a wildcard inside a label', { names: { dns: ['api-*.example.org'] } }, 'names.dns'],
    ['`**` twice', { names: { dns: ['**.**.example.org'] } }, 'names.dns'],
    ['an email pattern without a local part', { names: { email: ['@example.org'] } }, 'names.email'],
    ['an invalid prefix length', { names: { ip: ['10.0.0.0/33'] } }, 'names.ip'],
    ['a hostname as a network', { names: { ip: ['localhost'] } }, 'names.ip'],
    ['a country of three letters', { subject: { C: 'DEU' } }, 'C of the subject'],
    ['no key usage', { keyUsage: [] }, 'keyUsage'],
    ['an unknown extended key usage', { extKeyUsage: ['serverauth'] }, 'extKeyUsage'],
    ['anyExtendedKeyUsage', { extKeyUsage: ['2.5.29.37.0'] }, 'anyExtendedKeyUsage'],
    ['a default lifetime above the maximum', { validity: { max: 60, default: 61 } }, 'validity'],
    ['a backdate of more than an hour', { validity: { max: 60, backdate: 3601 } }, 'backdate'],
    ['fractions of seconds', { validity: { max: 0.5 } }, 'validity'],
    ['cRLSign for a leaf', { keyUsage: ['cRLSign'] }, 'for CA certificates'],
  ])('rejects a profile with %s, and names the problem', (_, more, problem) => {
    const profile = fixture.web(more);
    const failure = expect.objectContaining({
      reason: 'KEY_UNUSABLE',
      message: expect.stringMatching(/^the profile cannot be used: /),
    });
    expect(() => checkProfile(profile)).toThrow(problem);
    expect(() => checkProfile(profile)).toThrow(failure);
    expect(() => certificateRequest(input(profile, SELF), profile, NOW)).toThrow(failure);
  });

  test('accepts well-formed certificate profiles for a root CA and for web servers', () => {
    for (const profile of [ROOT, fixture.web(), fixture.web({ wildcards: true, possession: 'none' })])
      checkProfile(profile);
  });
});

test('rejects a certificate request if its certificate profile does not exist or has a different name', async () => {
  expect(() => certificateRequest(input(ROOT, SELF), undefined, NOW)).toThrow(
    'there is no profile of this name',
  );
  expect(() => certificateRequest({ ...input(ROOT, SELF), profile: 'x' }, ROOT, NOW)).toThrow(
    'there is no profile',
  );
});
