/**
 * Verifies ECDSA over a ready digest with Node's OpenSSL, which itself takes messages only.
 *
 * (r, s) is good with the key Q over the digest z if r is the x of R, where s·R = z·G + r·Q. Let e be the digest of any
 * message, and Q' = Q + ((z − e) / r)·G. Then e·G + r·Q' is the same sum: (r, s) is good with Q over z exactly if it is good
 * with Q' over that message. OpenSSL is asked this, and the verdict is its own. Whatever went wrong in making Q' would make
 * it a point off the curve or a key that has signed nothing, and the signature would be refused.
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

/**
 * For a public key on this curve: the check of a signature (r ‖ s, each as long as the field) over a digest as
 * long as the hash.
 */
export function ecdsaDigestCheck(
  key: KeyObject,
  curve: Curve,
  hashName: HashName,
): (digest: Uint8Array, signature: Uint8Array) => boolean {
  const { library, timesGenerator } = CURVES[curve];
  const { Point } = library;
  const { Fn, Fp } = Point;
  // By way of a JWK: a key that came with a compressed point is exported with one.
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
    const moved = point.add(timesGenerator?.(scalar) ?? Point.BASE.multiplyUnsafe(scalar));
    // Infinity is no key. Only who has the private key can choose digest and r so that they lead there.
    if (moved.is0()) {
      const options = { prehash: false, lowS: false, format: 'compact' } as const;
      return library.verify(signature, digest, encodedPoint, options);
    }
    const { x, y } = moved.toAffine();
    const movedSpki = Buffer.concat([beforeCoordinates, Fp.toBytes(x), Fp.toBytes(y)]);
    const movedKey = { key: movedSpki, format: 'der', type: 'spki', dsaEncoding: 'ieee-p1363' } as const;
    return verify(hashName, MESSAGE, movedKey, signature);
  };
}

/** OpenSSL has assembler for this curve, and is 15 times faster at it than the library. On the others it is slower. */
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
