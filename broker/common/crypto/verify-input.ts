/** What a verifier is asked: a signature, and what it is said to be over. */

import type { SignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';

export interface VerifyInput {
  readonly algorithm: SignatureAlgorithm;
  /** SPKI, DER. Known by the object's identity: pass the same object for the same key, and never change its bytes. */
  readonly publicKey: Uint8Array;
  /** Whether `data` is the message, or the digest that the algorithm makes of it. Ed25519 and ML-DSA know messages only. */
  readonly content: 'message' | 'digest';
  readonly data: Uint8Array;
  /** ECDSA: r || s, each as long as the field. RSA: as long as the modulus. */
  readonly signature: Uint8Array;
}
