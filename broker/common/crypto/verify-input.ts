/** The input to a signature verification. */

import type { SignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';

export interface VerifyInput {
  readonly algorithm: SignatureAlgorithm;
  /** A DER SPKI. Caches use the array's identity, so pass the same array for the same key and never modify it. */
  readonly publicKey: Uint8Array;
  /** Whether `data` is the message or its digest. Ed25519 and ML-DSA accept only messages. */
  readonly content: 'message' | 'digest';
  readonly data: Uint8Array;
  /** For ECDSA, r || s, each of the field's length. For RSA, a value of the modulus' length. */
  readonly signature: Uint8Array;
}
