/** Verifies a signature over a precomputed digest, without the broker's ECDSA add-on. */

import { getFips, type KeyObject } from 'node:crypto';
import { p256, p384, p521 } from '@noble/curves/nist.js';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { type Curve, SCHEMES, type SignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';
import { jwkOfPublicKey } from '../../base/jwk.ts';
import { prepare } from '../../common/crypto/check.ts';
import { VerifierError } from '../../common/crypto/verifier-error.ts';
import { FACTS } from '../../keys/algorithms.ts';
import { fileNeeded, type GivenDigest } from './given-digest.ts';

const CURVES = { 'P-256': p256, 'P-384': p384, 'P-521': p521, secp256k1 } satisfies Record<Curve, unknown>;
const UNCOMPRESSED_POINT = Buffer.from([0x04]);

/**
 * Returns the key that signed the digest. `keys` must suit the algorithm, and an ECDSA signature must be r‖s.
 * @throws CliError with exit code 2 if only the file can show that
 */
export function signerOfDigest(
  { hash, digest }: GivenDigest,
  signature: Uint8Array,
  algorithm: SignatureAlgorithm,
  keys: readonly KeyObject[],
): KeyObject | undefined {
  const signedHash = FACTS[algorithm].hash;
  if (signedHash === undefined) {
    throw fileNeeded(`${algorithm} needs the file itself, because it signs whole messages`);
  }
  // ECDSA itself accepts a digest of any length.
  if (signedHash !== hash) {
    throw fileNeeded(`${algorithm} needs the file itself or its ${signedHash} digest, not a ${hash} digest`);
  }
  const row = SCHEMES[algorithm];
  if (row.scheme !== 'ecdsa') return keys.find((key) => verifiesRsa(key, algorithm, digest, signature));
  if (getFips() === 1) {
    throw fileNeeded(
      `${algorithm} needs the file itself in FIPS mode, because a digest is verified outside the FIPS provider`,
    );
  }
  // HSMs return a high s for half of their signatures.
  const options = { prehash: false, lowS: false };
  return keys.find((key) => CURVES[row.curve].verify(signature, digest, pointOf(key), options));
}

function pointOf(key: KeyObject): Buffer {
  const { x = '', y = '' } = jwkOfPublicKey(key);
  return Buffer.concat([UNCOMPRESSED_POINT, Buffer.from(x, 'base64url'), Buffer.from(y, 'base64url')]);
}

function verifiesRsa(
  key: KeyObject,
  algorithm: SignatureAlgorithm,
  digest: Buffer,
  signature: Uint8Array,
): boolean {
  try {
    return prepare(key.export({ format: 'der', type: 'spki' }), algorithm).digest(digest, signature);
  } catch (error) {
    // The key is too weak for a broker to have signed with it.
    if (error instanceof VerifierError) return false;
    throw error;
  }
}
