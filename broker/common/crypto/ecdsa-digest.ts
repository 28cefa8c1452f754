/**
 * Verifies ECDSA over a precomputed digest with Node's OpenSSL binding, which accepts only messages.
 *
 * (r, s) is valid for key Q and digest z if r is the x coordinate of R, where s·R = z·G + r·Q. Let e be the digest of a
 * fixed message, and Q' = Q + ((z − e) / r)·G. Then e·G + r·Q' is the same sum, so (r, s) is valid for Q and z exactly
 * if it is valid for Q' and the fixed message. OpenSSL verifies the latter. An error in computing Q' fails closed: it
 * yields a point off the curve or an unrelated key, and the signature is rejected.
 */

import { createECDH, createPublicKey, hash, type KeyObject, verify } from 'node:crypto';
import { p256, p384, p521 } from '@noble/curves/nist.js';
import type { Curve, HashName } from '../../../hsm-adapters/algorithms.ts';

const CURVES = {
  'P-256': { library: p256, timesGenerator: timesGeneratorOfP256 },
  'P-384': { library: p384, timesGenerator: undefined },
  'P-521': { library: p521, timesGenerator: undefined },
} as const satisfies Record<Curve, object>;

const MESSAGE = new Uint8Array(0);

/** The caller checks the lengths: r and s each have the field's length, and the digest has the hash's. */
export function ecdsaDigestCheck(
  key: KeyObject,
  curve: Curve,
  hashName: HashName,
): (digest: Uint8Array, signature: Uint8Array) => boolean {
  const { library, timesGenerator } = CURVES[curve];
  const { Point } = library;
  const { Fn, Fp } = Point;
  // Convert through a JWK to get an uncompressed point. A key that was imported compressed is also exported compressed.
  const whole = createPublicKey({ key: key.export({ format: 'jwk' }), format: 'jwk' });
  const spki = whole.export({ format: 'der', type: 'spki' });
  const beforeCoordinates = spki.subarray(0, -2 * Fp.BYTES);
  const encodedPoint = spki.subarray(-2 * Fp.BYTES - 1);
  const point = Point.fromBytes(encodedPoint);
  const messageDigest = integer(hash(hashName, MESSAGE, 'buffer'));

  return (digest, signature) => {
    const r = integer(signature.subarray(0, Fp.BYTES));
    if (!Fn.isValidNot0(r)) return false;
    const scalar = Fn.create((integer(digest) - messageDigest) * Fn.inv(r));
    const shifted = point.add(timesGenerator?.(scalar) ?? Point.BASE.multiplyUnsafe(scalar));
    // The point at infinity is not a valid key. Only the key's holder can choose a digest and r that produce it.
    if (shifted.is0()) {
      const options = { prehash: false, lowS: false, format: 'compact' } as const;
      return library.verify(signature, digest, encodedPoint, options);
    }
    const { x, y } = shifted.toAffine();
    const shiftedSpki = Buffer.concat([beforeCoordinates, Fp.toBytes(x), Fp.toBytes(y)]);
    const shiftedKey = { key: shiftedSpki, format: 'der', type: 'spki', dsaEncoding: 'ieee-p1363' } as const;
    return verify(hashName, MESSAGE, shiftedKey, signature);
  };
}

/** OpenSSL's P-256 assembly computes scalar·G 15 times faster than the library. On other curves it is slower. */
function timesGeneratorOfP256(scalar: bigint): InstanceType<typeof p256.Point> {
  const { Point } = p256;
  if (scalar === 0n) return Point.ZERO;
  const ecdh = createECDH('prime256v1');
  ecdh.setPrivateKey(Point.Fn.toBytes(scalar));
  return Point.fromBytes(ecdh.getPublicKey());
}

function integer(bytes: Uint8Array): bigint {
  return BigInt(`0x${Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('hex')}`);
}
