/** Computes the digest by which the audit log and key attestations name a public key. */

import { hash, type KeyObject } from 'node:crypto';
import { CURVE_FACTS } from '../../base/algorithms.ts';
import { jwkOfPublicKey, publicKeyOfJwk } from '../../base/jwk.ts';

const KEY_CURVES: readonly string[] = Object.values(CURVE_FACTS).map(({ opensslName }) => opensslName);

/** Returns the hex SHA-256 of the DER SubjectPublicKeyInfo, with an uncompressed EC point. */
export function publicKeySha256(key: KeyObject): string {
  return hash('sha256', canonicalKey(key).export({ type: 'spki', format: 'der' }), 'hex');
}

/** A key object keeps a compressed point or explicit curve parameters. A JWK has neither, but knows few curves. */
export function canonicalKey(key: KeyObject): KeyObject {
  if (!KEY_CURVES.includes(key.asymmetricKeyDetails?.namedCurve ?? '')) return key;
  return publicKeyOfJwk(jwkOfPublicKey(key));
}
