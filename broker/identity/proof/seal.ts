/** Encrypts a plaintext result to the key named in a proof, so that the gateway cannot read it. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { CompactEncrypt } from 'jose/jwe/compact/encrypt';
import { isRecord } from '../../base/unknown.ts';
import { invalid } from './read-proof.ts';

const KEY_REQUIREMENT = 'must have a public P-256 key, as a JWK, in `seal`';

/**
 * Validates the key up front, so that the HSM never produces a result that cannot be delivered.
 * @returns a function that encrypts a plaintext as a compact JWE (RFC 7516; ECDH-ES, A256GCM)
 * @throws Failure PROOF_INVALID
 */
export function sealerFor(jwk: unknown): (plaintext: Uint8Array) => Promise<string> {
  const { kty, crv, x, y, d } = isRecord(jwk) ? jwk : {};
  if (kty !== 'EC' || crv !== 'P-256' || typeof x !== 'string' || typeof y !== 'string' || d !== undefined)
    throw invalid(KEY_REQUIREMENT);
  let key: KeyObject;
  try {
    key = createPublicKey({ key: { kty, crv, x, y }, format: 'jwk' });
  } catch (cause) {
    throw invalid(KEY_REQUIREMENT, cause);
  }
  return (plaintext) => {
    // Copy the plaintext, because jose reads it asynchronously and the caller may have wiped it by then.
    const copy = new Uint8Array(plaintext);
    return new CompactEncrypt(copy)
      .setProtectedHeader({ alg: 'ECDH-ES', enc: 'A256GCM' })
      .encrypt(key)
      .finally(() => copy.fill(0));
  };
}
