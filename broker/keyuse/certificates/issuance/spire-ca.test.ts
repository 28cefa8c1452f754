import { hash } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import {
  byCsr,
  CertificateFixture,
  issue,
  NONE,
  SELF,
  spkiOf,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';

const fixture = await CertificateFixture.make();
afterAll(() => fixture.close());
const DOMAIN = 'spiffe://example.org';
const PROFILE = fixture.web({
  subject: { CN: '*', serialNumber: '*' },
  names: { uri: [DOMAIN] },
  keyUsage: ['keyCertSign'],
  extKeyUsage: undefined,
  ca: { pathLength: 0 },
});

const SUBJECT = '/CN=ca/serialNumber=1';
const csr = (subject = SUBJECT, names = `URI:${DOMAIN}`) => byCsr(fixture.csr(subject, names));

function hasSha1Identifier({ raw, publicKey }) {
  const point = spkiOf(publicKey).subarray(-65);
  return raw.includes(hash('sha1', point, 'buffer'));
}

test("a SPIRE server's CA gets a SHA-1 key identifier, but its bare public key does not", async () => {
  const certificate = await issue(fixture.root, PROFILE, csr());
  expect(hasSha1Identifier(certificate)).toBe(true);
  const subject = [
    { type: 'CN', value: 'ca' },
    { type: 'serialNumber', value: '1' },
  ];
  const bare = { ...SELF, spki: spkiOf(certificate.publicKey), subject, names: { ...NONE, uri: [DOMAIN] } };
  expect(hasSha1Identifier(await issue(fixture.root, { ...PROFILE, possession: 'none' }, bare))).toBe(false);
});

test.each([
  ['a serial number in its subject', '/CN=ca', `URI:${DOMAIN}`],
  ['a SPIFFE ID', SUBJECT, ''],
])('a CA without %s gets no SHA-1 key identifier', async (_, subject, names) => {
  expect(hasSha1Identifier(await issue(fixture.root, PROFILE, csr(subject, names)))).toBe(false);
});

test('a CSR that names its SHA-256 key identifier keeps it', async () => {
  const { publicKey } = await issue(fixture.root, PROFILE, csr());
  const identifier = hash('sha256', spkiOf(publicKey).subarray(-65)).slice(0, 40);
  const sameKey = ['ec', '-key', fixture.path('key.pem'), '-addext', `subjectKeyIdentifier=${identifier}`];
  const { raw } = await issue(fixture.root, PROFILE, byCsr(fixture.csr(SUBJECT, `URI:${DOMAIN}`, sameKey)));
  expect(raw.toString('hex')).toContain(identifier);
});
