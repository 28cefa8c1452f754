/** Encrypts a plaintext to the key that a proof names, so that the gateway it passes through cannot read it. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { CompactEncrypt } from 'jose/jwe/compact/encrypt';
import { invalid, isObject } from './read-proof.ts';

const WANTED = 'must have a public P-256 key, as a JWK, in `seal`';

/**
 * The key is checked here, before a token is asked for what could not be delivered.
 *
 * @returns what makes a compact JWE (RFC 7516; ECDH-ES, A256GCM) of a plaintext
 * @throws Failure PROOF_INVALID
 */
export function sealerFor(jwk: unknown): (plaintext: Uint8Array) => Promise<string> {
  const { kty, crv, x, y, d } = isObject(jwk) ? jwk : {};
  if (kty !== 'EC' || crv !== 'P-256' || typeof x !== 'string' || typeof y !== 'string' || d !== undefined)
    throw invalid(WANTED);
  let key: KeyObject;
  try {
    key = createPublicKey({ key: { kty, crv, x, y }, format: 'jwk' });
  } catch (cause) {
    throw invalid(WANTED, cause);
  }
  return (plaintext) => {
    // jose reads it later, when its owner may have overwritten it.
    const copy = new Uint8Array(plaintext);
    return new CompactEncrypt(copy)
      .setProtectedHeader({ alg: 'ECDH-ES', enc: 'A256GCM' })
      .encrypt(key)
      .finally(() => copy.fill(0));
  };
}
