import { generateKeyPairSync, sign } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  byCsr,
  CertificateFixture,
  issue,
  ROOT,
} from '../../../../test/fakes/certificates/certificate-fixture.ts';
import { keyIdentifier } from './subject-key.ts';

/** Everything a CSR requests is either included in the certificate or rejected by name, never silently dropped. */

let fixture: CertificateFixture;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
});
afterAll(() => fixture.close());

const EXTENSION_REQUEST = '1.2.840.113549.1.9.14';
/** The attribute OID that Microsoft's tools use. */
const CERT_EXTENSIONS = '1.3.6.1.4.1.311.2.1.14';
const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** Wraps `parts` in a DER element. */
function der(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size =
    length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.of(tag, ...size), content]);
}

function oid(text: string): Buffer {
  const [first = 0, second = 0, ...rest] = text.split('.').map(Number);
  const bytes = [first * 40 + second, ...rest].flatMap((arc) => {
    const septets = [arc & 0x7f];
    for (let left = arc >> 7; left > 0; left >>= 7) septets.unshift((left & 0x7f) | 0x80);
    return septets;
  });
  return der(0x06, Buffer.from(bytes));
}

const CRITICAL = Buffer.of(0x01, 0x01, 0xff);
const extension = (id: string, value: Uint8Array, ...critical: readonly Uint8Array[]): Buffer =>
  der(0x30, oid(id), ...critical, der(0x04, value));
const attribute = (id: string, ...values: readonly Uint8Array[]): Buffer =>
  der(0x30, oid(id), der(0x31, ...values));
const requested = (id: string, ...extensions: readonly Uint8Array[]): Buffer =>
  attribute(id, der(0x30, ...extensions));
const text = (value: string): Buffer => der(0x0c, Buffer.from(value));

const dnsName = (name: string): Buffer => extension('2.5.29.17', der(0x30, der(0x82, Buffer.from(name))));
const NAME = dnsName('api.svc.example.org');
const NULL = Buffer.of(0x05, 0x00);
/** Bits from the left: digitalSignature is the first. */
const keyUsage = (bits: number): Buffer => extension('2.5.29.15', der(0x03, Buffer.of(0, bits)), CRITICAL);
const extKeyUsage = (...ids: readonly string[]): Buffer => extension('2.5.29.37', der(0x30, ...ids.map(oid)));
const constraints = (...parts: readonly Uint8Array[]): Buffer => extension('2.5.29.19', der(0x30, ...parts));
const identifier = (value: Uint8Array): Buffer => extension('2.5.29.14', der(0x04, value));
const TRUE = Buffer.of(0x01, 0x01, 0xff);

/** Builds a CSR for CN=a service with these attributes, followed by the elements in `behind`. */
function csr(attributes: readonly Uint8Array[] | undefined, ...behind: readonly Uint8Array[]): Buffer {
  const subject = der(0x30, der(0x31, der(0x30, oid('2.5.4.3'), text('a service'))));
  const spki = publicKey.export({ format: 'der', type: 'spki' });
  const info = der(
    0x30,
    Buffer.of(0x02, 0x01, 0x00),
    subject,
    spki,
    ...(attributes === undefined ? [] : [der(0xa0, ...attributes)]),
    ...behind,
  );
  const algorithm = der(0x30, oid('1.2.840.10045.4.3.2'));
  return der(0x30, info, algorithm, der(0x03, Buffer.of(0), sign('sha256', info, privateKey)));
}

const refusal = async (...attributes: readonly Uint8Array[]): Promise<string> => {
  const { reason, message } = await fixture.refusal(fixture.web(), byCsr(csr(attributes)));
  expect(reason).toBe('REQUEST_INVALID');
  return message;
};

describe('requested names', () => {
  test.each([EXTENSION_REQUEST, CERT_EXTENSIONS])(
    'checks DNS names in the CSR attribute %s against the certificate profile, and includes allowed ones in the certificate',
    async (id) => {
      const leaf = await issue(fixture.root, fixture.web(), byCsr(csr([requested(id, NAME)])));
      expect(leaf.subjectAltName).toBe('DNS:api.svc.example.org');
      expect(fixture.verified(leaf, fixture.rootPem)).toContain('OK');
      expect(await refusal(requested(id, dnsName('api.example.com')))).toContain(
        'does not allow the DNS name',
      );
    },
  );

  test('rejects duplicate or empty extension requests, under either OID', async () => {
    const [one, other] = [requested(EXTENSION_REQUEST, NAME), requested(CERT_EXTENSIONS, NAME)];
    for (const both of [
      [one, other],
      [other, one],
      [one, one],
      [other, other],
      [attribute(CERT_EXTENSIONS, der(0x30, NAME), der(0x30, NAME))],
      [attribute(EXTENSION_REQUEST)],
    ]) {
      expect(await refusal(...both)).toBe(
        'CSR requests extensions more than once, or has an empty extension request',
      );
    }
    expect(await refusal(requested(CERT_EXTENSIONS, NAME, NAME))).toBe(
      'CSR requests subjectAltName more than once',
    );
  });
});

describe('CSR attributes', () => {
  test.each([
    ['1.2.840.113549.1.9.7', 'challengePassword', [text('secret')]],
    ['1.2.840.113549.1.9.2', 'unstructuredName', [text('another name')]],
    ['1.2.840.113549.1.9.8', '', [der(0x31)]],
    ['1.3.6.1.4.1.55555.1', '', [NULL]],
  ])('rejects the attribute %s %s, and names it in the error', async (id, name, values) => {
    const message = await refusal(requested(EXTENSION_REQUEST, NAME), attribute(id, ...values));
    expect(message).toContain(`CSR has the attribute ${name === '' ? id : `${name} (${id})`}`);
  });

  test("ignores Microsoft's informational attributes about the client", async () => {
    const told = ['1.3.6.1.4.1.311.13.2.3', '1.3.6.1.4.1.311.21.20', '1.3.6.1.4.1.311.13.2.2'];
    const attributes = [...told.map((id) => attribute(id, text('10.0'))), requested(EXTENSION_REQUEST, NAME)];
    const leaf = await issue(fixture.root, fixture.web(), byCsr(csr(attributes)));
    expect(leaf.subjectAltName).toBe('DNS:api.svc.example.org');
  });

  test('rejects a CSR with an attribute placed after the end of its attribute list', async () => {
    const { message } = await fixture.refusal(
      fixture.web(),
      byCsr(csr([], requested(EXTENSION_REQUEST, NAME))),
    );
    expect(message).toBe('CSR is not canonical DER, or has unrecognised content');
  });

  test('accepts a CSR without an attribute list, as some tools produce', async () => {
    const leaf = await issue(fixture.root, fixture.web(), byCsr(csr(undefined)));
    expect(leaf.subject).toContain('CN=a service');
  });
});

describe('requested extensions', () => {
  test.each([
    ['an unknown extension', extension('1.3.6.1.4.1.55555.1', NULL), '1.3.6.1.4.1.55555.1'],
    ['an unknown critical extension', extension('1.2.3.4', NULL, CRITICAL), '1.2.3.4'],
    ['OCSP must-staple', extension('1.3.6.1.5.5.7.1.24', der(0x30)), 'tlsFeature (1.3.6.1.5.5.7.1.24)'],
    ['a policy', extension('2.5.29.32', der(0x30)), 'certificatePolicies (2.5.29.32)'],
    ['name constraints', extension('2.5.29.30', der(0x30)), 'nameConstraints (2.5.29.30)'],
    ['a template', extension('1.3.6.1.4.1.311.20.2', text('WebServer')), '1.3.6.1.4.1.311.20.2'],
    ['a Netscape comment', extension('2.16.840.1.113730.1.13', text('x')), '2.16.840.1.113730.1.13'],
  ])(
    'rejects a CSR that requests %s in either kind of extension request attribute, and names the extension in the error',
    async (_, asked, name) => {
      for (const id of [EXTENSION_REQUEST, CERT_EXTENSIONS])
        expect(await refusal(requested(id, NAME, asked))).toBe(
          `CSR asks for the extension ${name}, which is not supported: leave it out`,
        );
    },
  );

  test.each([
    [
      'a key usage that the profile does not grant',
      keyUsage(0x80 | 0x20),
      'asks for the key usage keyEncipherment',
    ],
    ['an unknown key usage', extension('2.5.29.15', der(0x03, Buffer.of(0, 0x80, 0x80))), 'key usage'],
    [
      'an extended key usage that the profile does not grant',
      extKeyUsage('1.3.6.1.5.5.7.3.3'),
      'asks for the purpose codeSigning',
    ],
    ['anyExtendedKeyUsage', extKeyUsage('2.5.29.37.0'), 'asks for the purpose 2.5.29.37.0'],
    ['CA:TRUE', constraints(TRUE), 'asks for a CA certificate'],
    ['another key identifier', identifier(Buffer.alloc(20, 7)), 'asks for a subjectKeyIdentifier'],
    ['an extension value of the wrong ASN.1 type', extension('2.5.29.15', text('x')), 'CSR cannot be read'],
    [
      'trailing data after an extension value',
      der(0x30, ...[oid('2.5.29.19'), der(0x04, der(0x30)), NULL]),
      'not canonical DER',
    ],
    [
      'an unknown field inside an extension',
      constraints(Buffer.of(0x02, 0x01, 0x00), NULL),
      'not canonical DER',
    ],
    ['a duplicate keyUsage', Buffer.concat([keyUsage(0x80), keyUsage(0x80)]), 'keyUsage more than once'],
  ])('rejects a CSR with %s', async (_, asked, message) => {
    expect(await refusal(requested(EXTENSION_REQUEST, NAME, asked))).toContain(message);
  });

  test('grants extensions that match the profile', async () => {
    const spki = publicKey.export({ format: 'der', type: 'spki' });
    const own = keyIdentifier(spki.subarray(-65));
    const asked = [NAME, keyUsage(0x80), extKeyUsage('1.3.6.1.5.5.7.3.1'), constraints(), identifier(own)];
    const leaf = await issue(fixture.root, fixture.web(), byCsr(csr([requested(CERT_EXTENSIONS, ...asked)])));
    expect(leaf.ca).toBe(false);
    expect(leaf.keyUsage).toContain('1.3.6.1.5.5.7.3.1');
    expect(leaf.raw.includes(own)).toBe(true);
  });

  test('requires the basic constraints of a CA request to match the profile', async () => {
    const more = { issuer: fixture.rootPem, subject: { CN: '*' }, validity: { max: 60 } };
    const profile = { ...ROOT, ...more, id: 'middle', ca: { pathLength: 0 } };
    const length = (n: number): Buffer => Buffer.of(0x02, 0x01, n);
    const asked = (...parts: readonly Uint8Array[]) =>
      byCsr(csr([requested(EXTENSION_REQUEST, constraints(...parts))]));
    for (const parts of [[TRUE], [TRUE, length(0)]])
      expect((await issue(fixture.root, profile, asked(...parts))).ca).toBe(true);
    for (const [parts, message] of [
      [[], 'asks for a non-CA certificate'],
      [[TRUE, length(1)], 'asks for the path length 1, and the profile gives 0'],
    ] as const) {
      expect((await fixture.refusal(profile, asked(...parts))).message).toContain(message);
    }
  });
});
