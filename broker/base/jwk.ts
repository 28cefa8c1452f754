/** Converts the public keys of the broker's keys to and from JWKs. */

import { createPublicKey, type KeyObject, type webcrypto } from 'node:crypto';
import { CURVES } from './algorithms.ts';

// node:crypto converts only these curves. Any other needs code of its own in both functions.
CURVES satisfies readonly ('P-256' | 'P-384' | 'P-521' | 'secp256k1')[];

export function jwkOfPublicKey(key: KeyObject): webcrypto.JsonWebKey {
  return key.export({ format: 'jwk' });
}

/** Throws if the JWK is malformed, or if its point is not on the curve. */
export function publicKeyOfJwk(jwk: webcrypto.JsonWebKey): KeyObject {
  return createPublicKey({ key: jwk, format: 'jwk' });
}
