// @module-tag heavy

import { createECDH, createPublicKey, hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { p256, p384, p521 } from '@noble/curves/nist.js';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { runsOf } from '../../../test/fakes/runner/property-runs.ts';
import { prepare } from './check.ts';
import { ecdsaAddon } from './ecdsa-digest.ts';
import { verifySignatureSync } from './signature-verifier.ts';

/**
 * Checks ECDSA over digests against the library's verifier, which shares neither our method nor OpenSSL. The tests
 * choose keys and nonces to construct rare cases.
 */

const CURVES = {
  ES256: { library: p256, openSsl: 'prime256v1', digestBytes: 32 },
  ES384: { library: p384, openSsl: 'secp384r1', digestBytes: 48 },
  ES512: { library: p521, openSsl: 'secp521r1', digestBytes: 64 },
} as const;
type Algorithm = keyof typeof CURVES;
const ALGORITHMS = Object.keys(CURVES) as Algorithm[];

const toBytes = (value: bigint, length: number): Buffer =>
  Buffer.from(value.toString(16).padStart(2 * length, '0'), 'hex');
const toInteger = (bytes: Uint8Array): bigint => BigInt(`0x${Buffer.from(bytes).toString('hex')}`);

/** The uncompressed point that belongs to a private key, or the R of a nonce. */
function pointOf(algorithm: Algorithm, scalar: bigint): Buffer {
  const ecdh = createECDH(CURVES[algorithm].openSsl);
  ecdh.setPrivateKey(toBytes(scalar, CURVES[algorithm].library.Point.Fn.BYTES));
  return ecdh.getPublicKey();
}

function spkiOf(algorithm: Algorithm, point: Uint8Array): Buffer {
  const namedCurve = CURVES[algorithm].openSsl;
  const key = Buffer.from(point);
  return createPublicKey({ key, format: 'raw-public', asymmetricKeyType: 'ec', namedCurve }).export({
    format: 'der',
    type: 'spki',
  });
}

interface Question {
  readonly point: Buffer;
  readonly digest: Buffer;
  readonly r: bigint;
  readonly s: bigint;
}

/** Returns the verification result after asserting that both implementations agree. */
function verdict(algorithm: Algorithm, { point, digest, r, s }: Question): boolean {
  const { library } = CURVES[algorithm];
  const signature = Buffer.concat([r, s].map((value) => toBytes(value, library.Point.Fp.BYTES)));
  const publicKey = spkiOf(algorithm, point);
  const ours = verifySignatureSync({ algorithm, publicKey, content: 'digest', data: digest, signature });
  const theirs = library.verify(signature, digest, point, { prehash: false, lowS: false, format: 'compact' });
  expect(ours, JSON.stringify([point, digest, signature].map((each) => each.toString('hex')))).toBe(theirs);
  return ours;
}

describe.each(ALGORITHMS)('verification of %s signatures over a precomputed digest', (algorithm) => {
  const { library, digestBytes } = CURVES[algorithm];
  const { Fn, Fp } = library.Point;
  const n = Fn.ORDER;
  const most = (1n << BigInt(8 * digestBytes)) - 1n;
  const nonce = toInteger(hash('sha256', 'nonce', 'buffer'));
  const r = Fn.create(toInteger(pointOf(algorithm, nonce).subarray(1, 1 + Fp.BYTES)));

  /** A signature with the nonce above over the digest z, by the private key d. */
  const made = (z: bigint, d: bigint): Question => ({
    point: pointOf(algorithm, d),
    digest: toBytes(z, digestBytes),
    r,
    s: Fn.mul(Fn.inv(nonce), Fn.create(z + r * d)),
  });

  const z = toInteger(hash('sha256', 'digest', 'buffer'));
  it.each<[string, bigint, bigint]>([
    ['a digest of zeros', 0n, 5n],
    ['a digest of ones, which may be above the order', most, 5n],
    ['u1·G equal to u2·Q', z, Fn.create(z * Fn.inv(r))],
    ['the generator as the key', z, 1n],
    ['the generator, negated, as the key', z, n - 1n],
  ])(
    'accepts valid ECDSA signatures and rejects altered ones, as the reference implementation does, for %s',
    (_name, digest, d) => {
      const good = made(digest, d);
      expect(verdict(algorithm, good)).toBe(true);
      expect(verdict(algorithm, { ...good, s: n - good.s })).toBe(true);
      expect(verdict(algorithm, { ...good, s: good.s ^ 1n })).toBe(false);
      expect(verdict(algorithm, { ...good, r: n - r })).toBe(false);
      expect(verdict(algorithm, { ...good, digest: toBytes(digest ^ 1n, digestBytes) })).toBe(false);
    },
  );

  it('rejects a signature whose point R is the point at infinity, for any s', () => {
    const { point, digest, s } = made(z, Fn.create(-z * Fn.inv(r)));
    expect(s).toBe(0n);
    for (const any of [0n, 1n, nonce, n - 1n])
      expect(verdict(algorithm, { point, digest, r, s: any })).toBe(false);
  });

  it('agrees with the reference implementation on random keys and digests, and boundary r and s', async () => {
    const good = made(z, 7n);
    const bounds = [
      0n,
      1n,
      n >> 1n,
      n - 1n,
      n,
      n + 1n,
      Fp.ORDER - 1n,
      Fp.ORDER,
      (1n << BigInt(8 * Fp.BYTES)) - 1n,
    ];
    for (const bound of bounds) {
      expect(verdict(algorithm, { ...good, r: bound })).toBe(false);
      expect(verdict(algorithm, { ...good, s: bound })).toBe(false);
      expect(verdict(algorithm, { ...good, r: bound, s: bound })).toBe(false);
    }
    const scalar = fc.bigInt({ min: 1n, max: n - 1n });
    const digest = fc.bigInt({ min: 0n, max: most });
    await fc.assert(
      fc.property(digest, scalar, fc.constantFrom(0n, 1n, 1n << 200n), (value, d, change) => {
        const question = made(value, d);
        fc.pre(question.s !== 0n);
        expect(verdict(algorithm, { ...question, s: question.s ^ change })).toBe(change === 0n);
      }),
      { numRuns: runsOf(15) },
    );
  });

  it('the native ECDSA add-on rejects malformed arguments, and still verifies a valid signature afterwards', () => {
    const { point, digest, s } = made(z, 7n);
    const signature = Buffer.concat([r, s].map((value) => toBytes(value, Fp.BYTES)));
    const check = ecdsaAddon().prepare(spkiOf(algorithm, point));
    const lengths = [0, 1, 2, 131, 132, 134, 4096];
    for (const bad of [
      undefined,
      'text',
      ...lengths.map((length) => Buffer.alloc(length, 0xff)),
    ] as Buffer[]) {
      expect(() => ecdsaAddon().prepare(bad)).toThrow('cannot verify with this public key');
      expect([check(digest, bad), check(bad, signature), check(digest, signature)]).toEqual([
        false,
        false,
        true,
      ]);
    }
  });

  it('accepts a public key with a compressed point', () => {
    const { point, digest, s } = made(z, 7n);
    const compressed = library.Point.fromBytes(point).toBytes(true);
    const signature = Buffer.concat([r, s].map((value) => toBytes(value, Fp.BYTES)));
    const input = {
      algorithm,
      publicKey: spkiOf(algorithm, compressed),
      content: 'digest',
      signature,
    } as const;
    expect(verifySignatureSync({ ...input, data: digest })).toBe(true);
    expect(verifySignatureSync({ ...input, data: toBytes(z ^ 1n, digestBytes) })).toBe(false);
  });
});

it('the native ECDSA add-on links no function that loads a shared library, such as dlopen', () => {
  const binary = readFileSync(new URL('../../../native/ecdsa.node', import.meta.url), 'latin1');
  expect(binary.match(/EVP_PKEY_verify_init/)).not.toBeNull();
  expect(binary.match(/dlm?open|dlsym|DSO_|ENGINE_|OSSL_PROVIDER_/g)).toBeNull();
});

interface VectorFile {
  readonly testGroups: readonly {
    readonly publicKeyDer: string;
    readonly tests: readonly { tcId: number; comment: string; msg: string; sig: string; result: string }[];
  }[];
}

describe('Wycheproof over digests', () => {
  const folder = new URL('../../../../shared/vectors/wycheproof/', import.meta.url);
  for (const [name, algorithm, hashName] of [
    ['ecdsa_secp256r1_sha256_p1363_test.json', 'ES256', 'sha256'],
    // A longer hash is truncated to its leftmost bits (FIPS 186-5, section 6.4.2).
    ['ecdsa_secp384r1_sha512_p1363_test.json', 'ES384', 'sha512'],
    ['ecdsa_secp521r1_sha512_p1363_test.json', 'ES512', 'sha512'],
  ] as const) {
    const file = new URL(name, folder);
    it.skipIf(!existsSync(file))(
      `gives the expected result for every vector in ${name} (needs ../shared/vectors)`,
      () => {
        const { testGroups } = JSON.parse(readFileSync(file, 'utf8')) as VectorFile;
        let count = 0;
        for (const { publicKeyDer, tests } of testGroups) {
          const publicKey = Buffer.from(publicKeyDer, 'hex');
          const checks = prepare(publicKey, algorithm);
          for (const { tcId, comment, msg, sig, result } of tests) {
            const whole = hash(hashName, Buffer.from(msg, 'hex'), 'buffer');
            const data = whole.subarray(0, CURVES[algorithm].digestBytes);
            const signature = Buffer.from(sig, 'hex');
            const isGood = checks.digest(data, signature);
            expect(isGood, `${tcId}: ${comment}`).toBe(result === 'valid');
            count += 1;
          }
        }
        expect(count).toBeGreaterThan(250);
      },
    );
  }
});
