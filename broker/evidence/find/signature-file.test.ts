import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes, sign, verify, X509Certificate } from 'node:crypto';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { ecdsaToDer, FACTS, sha256Text } from '../../keys/algorithms.ts';
import { describeSignature } from '../../keyuse/operations/signature-check.ts';
import { signaturesIn } from './signature-file.ts';

const encodings = (bytes: Buffer): Buffer[] => [
  bytes,
  ...(['hex', 'base64', 'base64url'] as const).map((name) =>
    Buffer.from(bytes.toString(name).replace(/.{1,64}/g, '$&\r\n')),
  ),
];

it.each([
  ['ES256', 'P-256'],
  ['ES384', 'P-384'],
  ['ES512', 'P-521'],
  ['ES256K', 'secp256k1'],
] as const)(
  'matches an %s signature file to the digest in its audit entry, whether it is raw or DER and in high-s or low-s form',
  (algorithm, namedCurve) => {
    const { privateKey: key } = generateKeyPairSync('ec', { namedCurve });
    const raw = sign('sha256', Buffer.from('a'), { key, dsaEncoding: 'ieee-p1363' });
    const { order, bytes } = FACTS[algorithm].curve!;
    const otherS = (order - BigInt(`0x${raw.toString('hex', bytes)}`)).toString(16).padStart(2 * bytes, '0');
    const twin = Buffer.concat([raw.subarray(0, bytes), Buffer.from(otherS, 'hex')]);
    for (const file of [raw, twin, ecdsaToDer(raw), ecdsaToDer(twin)].flatMap(encodings))
      expect(signaturesIn(file)[0]!.digests).toContain(describeSignature(algorithm, raw).sha256);
  },
);

it.each([64, 256])('accepts a raw %d-byte signature regardless of its first byte', (length) => {
  for (const start of ['{', '0', '\n']) {
    const signature = randomBytes(length).fill(start, 0, 1).fill(0xff, 32, 40);
    for (const file of encodings(signature))
      expect(signaturesIn(file)[0]!.digests).toContain(sha256Text(signature));
  }
});

it('extracts the signature and TBSCertificate from a PEM or DER certificate', () => {
  const root = rootCertificates
    .map((pem) => new X509Certificate(pem))
    .find(({ subject }) => subject.includes('ISRG Root X1'))!;
  const signature = root.raw.subarray(-512);
  for (const file of [root.raw, Buffer.from(`subject=x\n${root}${rootCertificates[0]}`)]) {
    const [found] = signaturesIn(file);
    expect(found!.digests).toEqual([sha256Text(signature)]);
    expect(verify('sha256', found!.content!, root.publicKey, signature)).toBe(true);
  }
});

it('reads an SSH certificate whose comment is not UTF-8', () => {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-ssh-'));
  const script =
    "ssh-keygen -q -t ed25519 -N '' -f k && ssh-keygen -q -s k -I id k.pub && cut -d ' ' -f 1,2 k-cert.pub";
  const line = execFileSync('sh', ['-c', script], { cwd: scratch.path, encoding: 'utf8' }).trim();
  const expected = signaturesIn(Buffer.from(line));
  expect(expected).toMatchObject([{ content: expect.anything() }]);
  expect(signaturesIn(Buffer.from(`${line} rené@host\n`, 'latin1'))).toEqual(expected);
});

it('rejects truncated JSON, even after a complete item', () => {
  for (const text of ['{"payload":', '{"payload":1}\n{"payload":'])
    expect(() => signaturesIn(Buffer.from(text))).toThrow('cut off');
});

it('finds no signature in empty input, plain text or unrelated JSON, and does not throw on malformed DER', async () => {
  for (const text of ['', 'abcd', '{"payload":1}', '# A file, '.repeat(20)])
    expect(signaturesIn(Buffer.from(text))).toEqual([]);
  const derLike = fc.array(fc.constantFrom(0, 1, 2, 3, 0x30, 0x80, 0x82, 0x84, 0xff));
  await fc.assert(
    fc.property(derLike, (bytes) => Array.isArray(signaturesIn(Buffer.from([0x30, ...bytes])))),
  );
});

it('matches the EIP-2098 and EIP-155 forms of a secp256k1 signature', () => {
  const raw = Buffer.alloc(64, 0x13);
  const compact = Buffer.from(raw).fill(0x93, 32, 33);
  for (const form of [compact, Buffer.concat([raw, Buffer.from([1, 0x35])])])
    for (const file of [...encodings(form), Buffer.from(`0x${form.toString('hex')}`)])
      expect(signaturesIn(file)[0].digests).toContain(describeSignature('ES256K', raw).sha256);
});
