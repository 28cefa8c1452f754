import { createPrivateKey, createPublicKey, hash, sign } from 'node:crypto';
import { expect, test } from 'vitest';
import type { CertificateProfile } from './certificate-profile.ts';
import { parseCsr } from './csr.ts';
import { extension, objectIdentifier, sequence, tagged } from './der.ts';
import { certificateRequest } from './sign-certificate.ts';

const hex = (text: string): Buffer => Buffer.from(text, 'hex');
const key = createPrivateKey({
  key: hex(`302e020100300506032b657004220420${'07'.repeat(32)}`),
  format: 'der',
  type: 'pkcs8',
});
const spki = createPublicKey(key).export({ format: 'der', type: 'spki' });
const NULL = hex('0500');
const COMMON_NAME = objectIdentifier('2.5.4.3');
const NAMES = objectIdentifier('2.5.29.17');
const TEXT = tagged(0x0c, Buffer.from('é'));
const DNS = tagged(0x82, Buffer.from('a.example.org'));

const subject = (...fields: Buffer[]): Buffer => sequence(tagged(0x31, sequence(...fields)));
const attribute = (oid: string, ...values: Buffer[]): Buffer =>
  tagged(0xa0, sequence(objectIdentifier(oid), tagged(0x31, ...values)));
const asking = (...extensions: Buffer[]): Buffer =>
  attribute('1.2.840.113549.1.9.14', sequence(...extensions));

function csr({
  version = hex('020100'),
  name = subject(COMMON_NAME, TEXT),
  rest = asking(),
  unusedBits = 0,
  after = hex(''),
}) {
  const info = sequence(version, name, spki, rest);
  return sequence(
    info,
    hex('300506032b6570'),
    tagged(0x03, Buffer.of(unusedBits), sign(null, info, key)),
    after,
  );
}

test('reads the subject, the names and the purposes of a CSR', () => {
  const names = extension('2.5.29.17', true, sequence(DNS, hex('87040a000001')));
  const purposes = extension('2.5.29.37', false, sequence(objectIdentifier('2.999.16384')));
  expect(parseCsr(csr({ rest: asking(names, purposes) }))).toMatchObject({
    subject: [{ type: 'CN', value: 'é' }],
    names: { dns: ['a.example.org'], ip: ['10.0.0.1'] },
    asked: { extKeyUsage: ['2.999.16384'] },
  });
});

test.each([
  ['another version', { version: hex('020101') }],
  ['a version of another type', { version: hex('040100') }],
  ['a length that is not in its shortest form', { version: hex('02810100') }],
  ['a value that is longer than its container', { name: hex('30023105') }],
  ['a padded object identifier', { name: subject(hex('060455800403'), TEXT) }],
  ['an object identifier that is cut short', { name: subject(hex('060455040381'), TEXT) }],
  ['an object identifier with a padded end', { name: subject(hex('060455040380'), TEXT) }],
  ['text that is not UTF-8', { name: subject(COMMON_NAME, hex('0c01ff')) }],
  ['a field after the text of the subject', { name: subject(COMMON_NAME, TEXT, NULL) }],
  ['a field after the attributes', { rest: Buffer.concat([asking(), NULL]) }],
  ['a malformed value in an ignored attribute', { rest: attribute('1.3.6.1.4.1.311.21.20', hex('3005')) }],
  [
    'an explicit `critical: false`',
    { rest: asking(sequence(NAMES, hex('010100'), tagged(4, sequence(DNS)))) },
  ],
  ['a value after the names', { rest: asking(sequence(NAMES, tagged(4, sequence(DNS), NULL))) }],
  ['a malformed field after the signature', { after: hex('3101ff') }],
  ['a signature with 8 unused bits', { unusedBits: 8 }],
])('rejects a CSR with %s', (_, parts) => {
  expect(() => parseCsr(csr(parts))).toThrow(expect.objectContaining({ reason: 'REQUEST_INVALID' }));
});

test('encodes a certificate to the same bytes as @peculiar/asn1-x509', async () => {
  const profile: CertificateProfile = {
    id: 'root',
    issuer: 'self',
    subject: { C: '*', O: '*' },
    names: {
      dns: ['a.example.org'],
      uri: ['https://example.org/a'],
      email: ['a@example.org'],
      ip: ['10.0.0.0/8'],
    },
    validity: { max: 1e9 },
    keyUsage: ['keyCertSign', 'cRLSign'],
    extKeyUsage: ['serverAuth'],
    ca: { pathLength: 0 },
  };
  const applicant = {
    kind: 'public-key',
    spki: new Uint8Array(),
    subject: [
      { type: 'C', value: 'DE' },
      { type: 'O', value: 'Müller' },
    ],
    names: {
      dns: ['a.example.org'],
      uri: ['https://example.org/a'],
      email: ['a@example.org'],
      ip: ['10.0.0.1'],
    },
  } as const;
  const input = { key: 'ca', version: 0, algorithm: '', profile: 'root', applicant, lifetimeSeconds: 0 };
  const random = async (length: number) => Buffer.alloc(length, 1);
  const request = certificateRequest(input, profile, Date.UTC(2030, 0));
  const { content } = await request.build({ algorithm: 'Ed25519', publicKey: spki, kid: '', random });
  expect(hash('sha256', content.bytes)).toBe(
    '929d0d83a78196dbd6f0d2239028b2d7e3c68eb35dec852f7d9356878dabfeec',
  );
});
