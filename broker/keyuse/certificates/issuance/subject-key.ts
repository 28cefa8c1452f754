/** Validates the public keys that may be certified. */

import { createPublicKey, hash, type KeyObject } from 'node:crypto';
import { rsaProblem } from '../../../../policy/names/rsa-limits.ts';
import { invalid } from '../../typed/invalid.ts';

const MAX_SPKI_BYTES = 2048;
const CURVES: { readonly [openssl: string]: readonly [name: string, bits: number] } = {
  prime256v1: ['P-256', 256],
  secp384r1: ['P-384', 384],
  secp521r1: ['P-521', 521],
};

export interface SubjectKey {
  readonly key: KeyObject;
  /** The SubjectPublicKeyInfo in canonical DER. */
  readonly spki: Uint8Array;
  readonly type: 'RSA' | 'P-256' | 'P-384' | 'P-521' | 'Ed25519';
  readonly bits: number;
}

/**
 * Requires at least RSA 2048 (exponent 65537 or more), P-256 or Ed25519, in canonical DER: a second encoding would let
 * one key pass as two. @throws Failure REQUEST_INVALID
 */
export function subjectKey(spki: Uint8Array): SubjectKey {
  if (spki.length > MAX_SPKI_BYTES) throw invalid('public key is over 2048 bytes');
  const key = readKey(() => createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' }));
  const strength = strengthOf(key);
  // Re-import through JWK, because OpenSSL would preserve explicit curve parameters (RFC 5480, section 2.1.1).
  const numbers = readKey(() => createPublicKey({ key: key.export({ format: 'jwk' }), format: 'jwk' }));
  const exported = numbers.export({ format: 'der', type: 'spki' });
  if (!exported.equals(spki)) throw invalid('public key is not in the usual DER encoding');
  return { key, spki: exported, ...strength };
}

function readKey(read: () => KeyObject): KeyObject {
  try {
    return read();
  } catch (cause) {
    throw invalid('public key is not a SubjectPublicKeyInfo that can be read', cause);
  }
}

function strengthOf(key: KeyObject): Pick<SubjectKey, 'type' | 'bits'> {
  const { modulusLength = 0, publicExponent = 0n, namedCurve = '' } = key.asymmetricKeyDetails ?? {};
  switch (key.asymmetricKeyType) {
    case 'rsa': {
      const problem = rsaProblem(modulusLength, publicExponent);
      if (problem !== undefined) throw invalid(`RSA key ${problem}`);
      return { type: 'RSA', bits: modulusLength };
    }
    case 'ec': {
      const curve = Object.hasOwn(CURVES, namedCurve) ? CURVES[namedCurve] : undefined;
      if (curve === undefined) throw invalid('EC key is not on P-256, P-384 or P-521');
      return { type: curve[0] as SubjectKey['type'], bits: curve[1] };
    }
    case 'ed25519':
      return { type: 'Ed25519', bits: 256 };
    default:
      throw invalid(
        `public key is of the kind ${key.asymmetricKeyType}: RSA, EC and Ed25519 keys are certified`,
      );
  }
}

/** Returns the leftmost 160 bits of the SHA-256 of the key's bits (RFC 7093, section 2, method 1). */
export function keyIdentifier(publicKeyBits: Uint8Array): Uint8Array {
  return hash('sha256', publicKeyBits, 'buffer').subarray(0, 20);
}
