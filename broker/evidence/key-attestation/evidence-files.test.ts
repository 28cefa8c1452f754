import { hash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  certify,
  extension,
  googleJson,
  party,
  pem,
  pkcs7,
  testVendor,
} from '../../../test/fakes/key-attestation.ts';
import { zip } from '../../../test/fakes/releases/signed-files.ts';
import { runsOf } from '../../../test/fakes/runner/property-runs.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import { MAX_EVIDENCE_BYTES } from './attestation.ts';
import { readEvidence, readRoots } from './evidence-files.ts';
import { verifyAttestations } from './verify.ts';

const key = await party('Key');
const certificate = certify(key, key);
const publicPem = key.publicKey.export({ type: 'spki', format: 'pem' }).toString();
const vendors = {
  luna: await testVendor('luna'),
  yubihsm: await testVendor('yubihsm'),
  marvell: await testVendor('marvell'),
};
const roots = Object.values(vendors).map(({ root }) => ({ name: 'root.pem', bytes: Buffer.from(root) }));
const attestation = await vendors.marvell.attest(publicPem);
const NOW = new Date('2027-01-01T00:00:00Z');

const refusal = (text) => expect.objectContaining({ exitCode: 2, message: expect.stringContaining(text) });
const given = (bytes) => ({ name: 'given', bytes: Buffer.from(bytes) });
const verify = (...files) => verifyAttestations(files, roots, NOW).map(({ file, ...facts }) => facts);
const zipOf = (files, method?) =>
  zip(Object.fromEntries(files.map(({ name, bytes }) => [name, Buffer.from(bytes)])), method);

describe.for([readEvidence, readRoots])('a private key beside a certificate', (read) => {
  it.for([
    'PRIVATE KEY',
    'EC PRIVATE KEY',
    'ENCRYPTED PRIVATE KEY',
    'OPENSSH PRIVATE KEY',
    'PGP PRIVATE KEY BLOCK',
  ])(`is reported by ${read.name} under the label %s`, (label) => {
    const text = `\ufeff${pem(certificate)}${pem(Buffer.from('secret'), label)}`;
    for (const encoding of ['utf8', 'utf16le'] as const) {
      expect(read([{ name: 'all.pem', bytes: Buffer.from(text, encoding) }])).toMatchObject([
        { certificates: [{ der: certificate }], hasPrivateKey: true },
      ]);
    }
  });

  it(`is reported by ${read.name} from another file of a ZIP archive`, () => {
    const bytes = zip({ 'a.der': certificate, id_rsa: Buffer.from(pem(Buffer.of(1), 'RSA PRIVATE KEY')) });
    expect(read([{ name: 'all.zip', bytes }])).toMatchObject([{ name: 'all.zip', hasPrivateKey: true }]);
  });

  it(`is named by ${read.name} if there is nothing else`, () => {
    const bytes = Buffer.from(pem(Buffer.of(1), 'PRIVATE KEY'));
    expect(() => read([{ name: 'key.pem', bytes }])).toThrow(refusal('`key.pem` holds a private key'));
  });

  it(`is not reported by ${read.name} for a public key`, () => {
    const bytes = Buffer.from(pem(certificate) + pem(Buffer.from('public'), 'PUBLIC KEY'));
    expect(read([{ name: 'all.pem', bytes }])).toMatchObject([{ hasPrivateKey: false }]);
  });
});

describe("Google's JSON", () => {
  const json = googleJson(attestation, vendors.marvell.chain);
  const { certChains, content } = json;
  const text = JSON.stringify(json, null, 2);
  const truth = verify(attestation, ...vendors.marvell.chain);

  it.for([
    ['bare', text],
    ['in a key version', JSON.stringify({ name: 'projects/p', attestation: json, state: 'ENABLED' })],
    ['from PowerShell', Buffer.from(`\ufeff${text}\n`.replaceAll('\n', '\r\n'), 'utf16le')],
    ["with protobuf's own names", JSON.stringify({ format: 4, content, cert_chains: certChains })],
    [
      'in base64url',
      JSON.stringify({ ...json, content: Buffer.from(attestation.bytes).toString('base64url') }),
    ],
    ['in a ZIP archive', zip({ 'version.json': Buffer.from(text) })],
  ])('gives the result of its two files: %s', ([, bytes]) => {
    expect(truth).toMatchObject([{ format: 'marvell', isGenerated: true }]);
    expect(verify(given(bytes))).toEqual(truth);
  });

  it('may leave the attestation or the chains to another file', () => {
    expect(verify(given(JSON.stringify({ ...json, content: null })), attestation)).toEqual(truth);
    expect(verify(given(JSON.stringify({ ...json, certChains: null })), ...vendors.marvell.chain)).toEqual(
      truth,
    );
  });

  it('is never a source of roots', () => {
    const withRoot = given(
      JSON.stringify({ ...json, certChains: { ...certChains, all: [vendors.marvell.root] } }),
    );
    expect(() => verifyAttestations([withRoot], [], NOW)).toThrow(refusal('needs the root'));
    expect(() => readRoots([withRoot])).toThrow(CliError);
  });

  it.for([
    ['only CAVIUM_V2_COMPRESSED is supported', { ...json, format: 'CAVIUM_V1_COMPRESSED' }],
    ['has neither `content` nor `certChains`', { attestation: { format: json.format } }],
    ['`content` is not base64', { ...json, content: '<redacted>' }],
    ['`content` is no Marvell attestation', { ...json, content: 'AAAA' }],
    ['not lists of PEM certificates', { ...json, certChains: { caviumCerts: [1] } }],
    ['is a JSON list', [json]],
    [
      'after decompression',
      { ...json, content: gzipSync(Buffer.alloc(MAX_EVIDENCE_BYTES + 1)).toString('base64') },
    ],
  ])('is refused with "%s"', ([problem, value]) => {
    expect(() => verify(given(JSON.stringify(value)))).toThrow(refusal(problem));
  });

  it('is refused if it is cut off, or follows other text', () => {
    expect(() => verify(given(`$ curl\n${text}`))).toThrow(refusal('text before its JSON'));
    expect(() => verify(given(text.slice(0, -9)))).toThrow(refusal('its JSON is cut off'));
  });
});

describe('a ZIP archive', () => {
  const unrelated = [
    { name: 'docs/', bytes: '' },
    { name: 'docs\\', bytes: '' },
    { name: 'README.md', bytes: 'Paste from\n-----BEGIN CERTIFICATE-----\nto the end.' },
    { name: 'public.der', bytes: key.publicKey.export({ type: 'spki', format: 'der' }) },
    { name: 'public.pem', bytes: publicPem },
    { name: 'tls.crt', bytes: pem(certificate) },
    { name: 'tls.p7b', bytes: pkcs7(certificate) },
    { name: 'letter.docx', bytes: zip({ a: Buffer.of(1) }) },
    { name: 'version.json', bytes: '{"attestation": {"format": "CAVIUM_V2_COMPRESSED"}}' },
    { name: '__MACOSX/._old.zip', bytes: 'metadata' },
  ];

  it.for(Object.entries(vendors))(
    'gives the result of its %s files, and skips others',
    async ([, vendor]) => {
      const files = [await vendor.attest(publicPem), ...vendor.chain];
      expect(verify(given(zipOf([...unrelated, ...files])))).toEqual(verify(...files));
    },
  );

  it('skips a large unrelated file, which may make the archive larger than any other file', () => {
    const files = [attestation, ...vendors.marvell.chain];
    const manual = {
      name: 'manual.pdf',
      bytes: hash('shake128', '', { outputLength: 2 << 20, outputEncoding: 'buffer' }),
    };
    expect(verify(given(zipOf([manual, ...files])))).toEqual(verify(...files));
  });

  it('may hold the roots, but not as evidence', () => {
    const root = given(zipOf([{ name: 'root.crt', bytes: vendors.marvell.root }]));
    const files = [attestation, ...vendors.marvell.chain];
    expect(verifyAttestations(files, [root], NOW)).toHaveLength(1);
    expect(() => verifyAttestations([...files, root], [], NOW)).toThrow(refusal('needs the root'));
  });

  const numbered = (count, make) =>
    zip(Object.fromEntries(Array.from({ length: count }, (_, i) => [i, make(i)])));
  const large = (i) => certify(key, key, { extensions: [extension('1.2.3', Buffer.alloc(15_000, i))] });

  it.for([
    ['`given` holds no key attestation, and no certificate', zip({})],
    ['`given` cannot be unpacked: it has no directory', zip({ a: certificate }).subarray(0, -30)],
    ['`given/in.zip` is an archive inside an archive', zip({ 'in.zip': zip({ a: certificate }) })],
    ['`given/a.pem` cannot be read', zip({ 'a.pem': Buffer.from(pem(certificate).slice(0, 99)) })],
    ['`given/a.pem` is larger than 256 KiB', zip({ 'a.pem': Buffer.alloc(MAX_EVIDENCE_BYTES + 1) })],
    [
      '`given/a.pem` cannot be unpacked: an entry is damaged or expands',
      zip({ 'a.pem': Buffer.alloc(8 << 20) }),
    ],
    ['`given/a` is larger than 256 KiB after', zip({ a: gzipSync(Buffer.alloc(MAX_EVIDENCE_BYTES + 1)) })],
    ['limit of 512 files', numbered(512, () => Buffer.of(1))],
    ['limit of 16 MiB after unpacking', numbered(65, () => Buffer.alloc(MAX_EVIDENCE_BYTES, 'x'))],
    ['holds more than 256 KiB of certificates', numbered(18, large)],
  ])('is refused with "%s"', ([problem, bytes]) => {
    expect(() => verify(given(bytes))).toThrow(refusal(problem));
  });

  it('is refused if a file is encrypted', () => {
    const archive = zip({ a: certificate });
    archive[archive.indexOf('PK\x01\x02') + 8] = 1;
    expect(() => verify(given(archive))).toThrow(refusal('`given/a` is encrypted'));
  });

  it('gives the true result or a CliError after damage', async () => {
    const archive = zipOf([attestation, ...vendors.marvell.chain]);
    const truth = verify(given(archive));
    const nearTheEnd = fc.nat(200).map((back) => archive.length - 1 - back);
    const property = fc.property(
      fc.oneof(fc.nat(archive.length - 1), nearTheEnd),
      fc.nat(255),
      (at, value) => {
        let results: unknown;
        try {
          results = verify(given(new Uint8Array(archive).with(at, value)));
        } catch (error) {
          expect(error).toBeInstanceOf(CliError);
          return;
        }
        expect(results).toEqual(truth);
      },
    );
    await fc.assert(property, { numRuns: runsOf(2000) });
  }, 60_000);
});

it('reads each copy of an attestation or certificate once', () => {
  expect(readEvidence([attestation, attestation])).toHaveLength(1);
  expect(readEvidence([given(pem(certificate).repeat(3))])[0]!.certificates).toHaveLength(1);
});
