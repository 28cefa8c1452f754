import { createECDH, generateKeyPairSync } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import {
  ALGORITHMS,
  algorithmWithHash,
  CURVE_FACTS,
  CURVES,
  isEncryptionAlgorithm,
  isRsaEncryption,
  isSignatureAlgorithm,
  parseAlgorithm,
  schemeOf,
  signedHashOf,
  usesRsaKey,
} from './algorithms.ts';

test('every released algorithm keeps its index in frames', () => {
  const released =
    'ES256 ES384 ES512 Ed25519 RS256 RS384 RS512 PS256 PS384 PS512 ML-DSA-44 ML-DSA-65 ML-DSA-87 HS256 HS384 HS512 A256GCM RSA-OAEP-256 ES256K'.split(
      ' ',
    );
  expect(ALGORITHMS.slice(0, released.length)).toEqual(released);
});

describe.each(CURVES)('the row of %s', (curve) => {
  const { opensslName, oid, bytes, order } = CURVE_FACTS[curve];
  const pointOf = (scalar: bigint): Buffer => {
    const ecdh = createECDH(opensslName);
    ecdh.setPrivateKey(scalar.toString(16).padStart(2 * bytes, '0'), 'hex');
    return ecdh.getPublicKey();
  };

  test("has OpenSSL's object identifier", () => {
    const { publicKey } = generateKeyPairSync('ec', { namedCurve: opensslName });
    expect(publicKey.export({ type: 'spki', format: 'der' }).toString('hex')).toContain(oid);
  });

  test('has the size and the order of the group', () => {
    const generator = pointOf(1n);
    expect(generator).toHaveLength(1 + 2 * bytes);
    // (n − 1)G is −G, which has the same x.
    expect(pointOf(order - 1n).subarray(0, 1 + bytes)).toEqual(generator.subarray(0, 1 + bytes));
  });
});

test.each(['', 'constructor', '__proto__', 'toString', 'es256', 'none'])('%j has no facts', (name) => {
  expect(parseAlgorithm(name)).toBeUndefined();
  expect(schemeOf(name)).toBeUndefined();
  expect(signedHashOf(name)).toBeUndefined();
  expect([isSignatureAlgorithm(name), isEncryptionAlgorithm(name), usesRsaKey(name)]).not.toContain(true);
});

test('only parseAlgorithm resolves the alias EdDSA', () => {
  expect(parseAlgorithm('EdDSA')).toBe('Ed25519');
  expect(isSignatureAlgorithm('EdDSA')).toBe(false);
});

test.each([
  ['ES224', 'ecdsa', false],
  ['RS224', 'pkcs1', true],
  ['PS224', 'pss', true],
  ['RSA-OAEP-384', 'oaep', true],
  ['HS224', 'hmac', false],
])("a newer broker's %s has the scheme of its family, but is not accepted", (name, scheme, isRsa) => {
  expect(schemeOf(name)).toBe(scheme);
  expect(usesRsaKey(name)).toBe(isRsa);
  expect(parseAlgorithm(name)).toBeUndefined();
});

test.each([
  ['ES256K', 'sha256'],
  ['PS384', 'sha384'],
  ['RS512', 'sha512'],
  ['Ed25519', undefined],
  ['ML-DSA-65', undefined],
  ['HS256', undefined],
  ['RSA-OAEP-256', undefined],
])('the digest that %s signs is %s', (name, hash) => {
  expect(signedHashOf(name)).toBe(hash);
});

test('only a listed RSA-OAEP algorithm counts as RSA encryption', () => {
  expect([...ALGORITHMS, 'RSA-OAEP-384', 'constructor', undefined].filter(isRsaEncryption)).toEqual([
    'RSA-OAEP-256',
  ]);
});

test('finds an algorithm by its scheme and hash', () => {
  expect(algorithmWithHash('pkcs1', 'sha384')).toBe('RS384');
  expect(algorithmWithHash('pss', 'sha512')).toBe('PS512');
  expect(algorithmWithHash('hmac', 'sha256')).toBe('HS256');
});
