import { createPrivateKey, type KeyObject, sign, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  byCsr,
  CertificateFixture,
  DAY,
  input,
  issue,
  NOW,
  openssl,
  ROOT,
  SELF,
  spkiOf,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { typedSigner } from '../../../../test/fakes/key-use/typed-signer.ts';
import type { CertificateProfile } from './certificate-profile.ts';
import { type Applicant, certificateRequest } from './sign-certificate.ts';

/** Tests CA certificates and the validation of a profile's issuer. */

let fixture: CertificateFixture;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
});
afterAll(() => fixture.close());

describe('a CA certificate', () => {
  test('issues an intermediate that OpenSSL verifies, and enforces its path length', async () => {
    const middle = typedSigner('ES384');
    const profile: CertificateProfile = {
      ...ROOT,
      id: 'middle',
      issuer: fixture.rootPem,
      subject: { CN: 'Example issuing CA' },
      ca: { pathLength: 0 },
      possession: 'none',
      validity: { max: 365 * DAY },
    };
    const ca = await issue(fixture.root, profile, { ...SELF, spki: middle.key.publicKey });
    const leaf = await issue(
      middle,
      fixture.web({ issuer: ca.toString() }),
      byCsr(fixture.csr('/CN=a service', 'DNS:a.svc.example.org')),
    );
    expect(fixture.verified(leaf, fixture.rootPem, [ca])).toContain('OK');
    const below = { ...profile, id: 'below', issuer: ca.toString() };
    expect(
      await fixture.refusal(below, { ...SELF, spki: spkiOf(fixture.root.publicKey) }, { signer: middle }),
    ).toMatchObject({
      reason: 'KEY_UNUSABLE',
      message: expect.stringContaining('its path length is 0'),
    });
  });

  test.each([
    ['a path length that is not below the issuer’s', { ca: { pathLength: 1 } }, 'path length must be below'],
    ['no path length under a constrained issuer', { ca: {} }, 'path length must be below'],
    ['no keyCertSign', { keyUsage: ['cRLSign'] as const }, 'needs keyCertSign'],
    ['no subject', { subject: {} }, 'a CA needs a subject'],
  ])('rejects a CA profile with %s', async (_, more, problem) => {
    const profile = {
      ...ROOT,
      issuer: fixture.rootPem,
      possession: 'none' as const,
      ca: { pathLength: 0 },
      ...more,
    };
    const applicant = { ...SELF, spki: typedSigner('ES256').key.publicKey };
    expect((await fixture.refusal(profile, applicant)).message).toContain(problem);
  });

  test('rejects keyCertSign in an end-entity profile', async () => {
    expect(
      await fixture.refusal(
        fixture.web({ keyUsage: ['keyCertSign'] }),
        byCsr(fixture.csr('/CN=a service', '')),
      ),
    ).toMatchObject({
      reason: 'KEY_UNUSABLE',
    });
  });
});

describe('issuer certificates', () => {
  const applicant = (): Applicant => byCsr(fixture.csr('/CN=a service', ''));

  test('rejects an issuer certificate that does not match the signing key', async () => {
    expect(await fixture.refusal(fixture.web(), applicant(), { signer: typedSigner('ES256') })).toMatchObject(
      {
        reason: 'KEY_UNUSABLE',
        message: expect.stringContaining('matches the signing key'),
      },
    );
  });

  test('selects the issuer certificate that matches the signing key', async () => {
    const other = typedSigner('Ed25519');
    const otherPem = (await issue(other, { ...ROOT, subject: { CN: 'other' } }, SELF)).toString();
    const leaf = await issue(other, fixture.web({ issuer: fixture.rootPem + otherPem }), applicant());
    expect(fixture.verified(leaf, otherPem)).toContain('OK');
  });

  test('refuses a certificate that would outlive its issuer', async () => {
    const short = (await issue(fixture.root, { ...ROOT, validity: { max: 60 } }, SELF)).toString();
    expect(
      (await fixture.refusal(fixture.web({ issuer: short }), applicant(), { lifetimeSeconds: 61 })).message,
    ).toContain('would outlive its issuer');
  });

  test('refuses to issue under an expired or not yet valid issuer', async () => {
    for (const now of [NOW + 3651 * DAY * 1000, NOW - 10_000]) {
      expect(await fixture.refusal(fixture.web(), applicant(), { now })).toMatchObject({
        reason: 'KEY_UNUSABLE',
      });
    }
  });

  test.each([
    [
      'that is an end-entity certificate',
      async () => (await issue(fixture.root, fixture.web(), applicant())).toString(),
      'not a CA certificate',
    ],
    [
      'with CA:FALSE',
      async () => byOpenssl('/CN=issuer', 'basicConstraints=critical,CA:FALSE').pem,
      'not a CA certificate',
    ],
    [
      'without keyCertSign',
      async () => byOpenssl('/CN=issuer', 'keyUsage=critical,cRLSign').pem,
      'does not allow keyCertSign',
    ],
    [
      'that cannot be parsed',
      async () => '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----',
      'read',
    ],
    ['that is not PEM', async () => 'nothing', 'must be 1 to 16 certificates'],
    [
      'with an unknown critical extension',
      async () => byOpenssl('/CN=issuer', '1.2.3.4=critical,ASN1:NULL').pem,
      'unknown critical extension',
    ],
  ])(
    'refuses to issue a certificate, with KEY_UNUSABLE, under an issuer certificate %s',
    async (_, pem, problem) => {
      expect(await fixture.refusal(fixture.web({ issuer: await pem() }), applicant())).toMatchObject({
        reason: 'KEY_UNUSABLE',
        message: expect.stringContaining(problem),
      });
    },
  );

  test('accepts an OpenSSL-generated issuer, and preserves its subject and key identifier', async () => {
    const { pem, key } = byOpenssl(
      '/C=DE/O=Théâtre/CN=by openssl/emailAddress=ca@example.org',
      'keyUsage=critical,keyCertSign',
    );
    const foreign = new X509Certificate(pem);
    const profile = fixture.web({ issuer: pem });
    const now = Date.now();
    const request = certificateRequest(input(profile, applicant()), profile, now);
    const spki = spkiOf(foreign.publicKey);
    const built = await request.build({ ...fixture.root.key, publicKey: spki });
    const leaf = new X509Certificate(
      built.finish(sign('sha256', built.content.bytes, { key, dsaEncoding: 'ieee-p1363' })),
    );
    expect(leaf.issuer).toBe(foreign.subject);
    expect(leaf.checkIssued(foreign)).toBe(true);
    expect(fixture.verified(leaf, pem)).toContain('OK');
  });

  /** Creates a self-signed certificate that is valid for 30 days. */
  function byOpenssl(subject: string, extension: string): { readonly pem: string; readonly key: KeyObject } {
    openssl(
      ...['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-days', '30'],
      ...['-utf8', '-subj', subject, '-addext', extension],
      ...['-keyout', fixture.path('issuer.key'), '-out', fixture.path('issuer.pem')],
    );
    return {
      pem: readFileSync(fixture.path('issuer.pem'), 'utf8'),
      key: createPrivateKey(readFileSync(fixture.path('issuer.key'), 'utf8')),
    };
  }
});

describe('selection among several issuer certificates', () => {
  const YEAR = 365 * DAY * 1000;
  const applicant = (): Applicant => byCsr(fixture.csr('/CN=a service', ''));
  /** Creates a self-signed root that is valid for `days` from `begin`. */
  const rootFor = async (
    days: number,
    begin = NOW,
    signer = fixture.root,
    more: Partial<CertificateProfile> = {},
  ) => (await issue(signer, { ...ROOT, validity: { max: days * DAY }, ...more }, SELF, 0, begin)).toString();

  test('selects the valid certificate of the signing key, in any order', async () => {
    const next = typedSigner('ES256');
    const [old, renewed] = [await rootFor(1), await rootFor(3650)];
    const successor = await rootFor(3650, NOW, next, { subject: { CN: 'Next' } });
    const later = NOW + 2 * DAY * 1000;
    for (const [pems, signer, root] of [
      [[old, renewed], fixture.root, renewed],
      [[renewed, old], fixture.root, renewed],
      [[old, successor], next, successor],
      [[successor, old], next, successor],
    ] as const) {
      const profile = fixture.web({ issuer: pems.join('') });
      const leaf = await issue(signer, profile, applicant(), 0, later);
      expect(leaf.checkIssued(new X509Certificate(root))).toBe(true);
      expect(leaf.verify(signer.publicKey)).toBe(true);
      expect(leaf.validToDate.getTime() - leaf.validFromDate.getTime()).toBe(DAY * 1000);
    }
  });

  test('ignores an issuer certificate that is not yet valid', async () => {
    const future = await rootFor(3650, NOW + YEAR);
    const profile = fixture.web({
      issuer: future + fixture.rootPem,
      validity: { max: 30 * DAY, backdate: 60 },
    });
    const later = NOW + 600_000;
    const leaf = await issue(fixture.root, profile, applicant(), 0, later);
    expect(leaf.validFromDate.getTime()).toBe(Math.floor(later / 1000) * 1000 - 60_000);
    expect(leaf.validToDate.getTime()).toBe(Math.floor(later / 1000) * 1000 + 30 * DAY * 1000);
  });

  test("refuses to issue a certificate that would outlive all of the issuer's certificates, but allows one that outlives only some", async () => {
    const profile = fixture.web({ issuer: (await rootFor(2)) + (await rootFor(20)) });
    const leaf = await issue(fixture.root, profile, applicant(), 19 * DAY);
    expect(leaf.validToDate.getTime()).toBe(Math.floor(NOW / 1000) * 1000 + 19 * DAY * 1000);
    const { message } = await fixture.refusal(profile, applicant(), { lifetimeSeconds: 21 * DAY });
    expect(message).toContain(
      `expires at ${new Date(Math.floor(NOW / 1000) * 1000 + 20 * DAY * 1000).toISOString()}`,
    );
  });

  test('enforces the path length of the selected issuer', async () => {
    const next = typedSigner('ES256');
    const none = await rootFor(3650, NOW, fixture.root, {
      ca: { pathLength: 0 },
      subject: { CN: 'Leaves only' },
    });
    const more = await rootFor(3650, NOW, next, { subject: { CN: 'Next' }, ca: { pathLength: 2 } });
    const profile: CertificateProfile = {
      ...ROOT,
      id: 'middle',
      issuer: none + more,
      ca: { pathLength: 1 },
      validity: { max: DAY },
      possession: 'none',
    };
    const spki = spkiOf(typedSigner('ES256').publicKey);
    const ca = await issue(next, profile, { ...SELF, spki });
    expect(ca.ca).toBe(true);
    expect(await fixture.refusal(profile, { ...SELF, spki })).toMatchObject({
      reason: 'KEY_UNUSABLE',
      message: expect.stringContaining('its path length is 0'),
    });
  });

  test.each([
    ['has expired', -1, 'expired at '],
    ['is not yet valid', YEAR, 'is not valid before '],
  ])(
    "refuses to issue, naming the certificate profile and the validity date, if the CA key's only certificate %s",
    async (_, begin, text) => {
      const next = typedSigner('ES256');
      const mine = await rootFor(1, NOW + begin);
      const other = await rootFor(3650, NOW, next, { subject: { CN: 'Next' } });
      const later = NOW + 2 * DAY * 1000;
      for (const issuer of [mine, mine + other, other + mine]) {
        const failure = await fixture.refusal(fixture.web({ issuer }), applicant(), { now: later });
        expect(failure).toMatchObject({ reason: 'KEY_UNUSABLE', message: expect.stringContaining(text) });
        expect(failure.message).toContain('profile web');
      }
    },
  );
});
