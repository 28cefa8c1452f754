/** Adds what tokens need to the table of algorithms, and exports both to the adapters, the policy and the broker. */

import {
  ALGORITHMS,
  type Algorithm,
  type Curve,
  HASH_BYTES,
  ML_DSA_FACTS,
  type MlDsaSet,
  SCHEMES,
} from '../broker/base/algorithms.ts';

// biome-ignore lint/performance/noBarrelFile: the table is a single module, which this one loads anyway.
export {
  ALGORITHMS,
  type Algorithm,
  type AlgorithmWith,
  CURVE_FACTS,
  CURVES,
  type Curve,
  canonicalAlgorithmName,
  type EncryptionAlgorithm,
  HASH_BYTES,
  type HashName,
  isEncryptionAlgorithm,
  isRsaEncryption,
  isSignatureAlgorithm,
  type KeyPurpose,
  ML_DSA_FACTS,
  ML_DSA_SETS,
  type MlDsaSet,
  parseAlgorithm,
  purposeOf,
  SCHEMES,
  SIGNATURE_ALGORITHMS,
  type SignatureAlgorithm,
  schemeOf,
  signedHashOf,
  usesRsaKey,
} from '../broker/base/algorithms.ts';

/** Modules older than PKCS#11 3.2 lack these. */
export const ML_DSA = Object.values(ML_DSA_FACTS).map(({ name }) => name);
export const OPTIONAL_ALGORITHMS: readonly Algorithm[] = ALGORITHMS.filter(
  (name) => SCHEMES[name].isOptional,
);
export const CORE_ALGORITHMS: readonly Algorithm[] = ALGORITHMS.filter((name) => !SCHEMES[name].isOptional);

export type KeySpec =
  | { readonly type: 'ec'; readonly curve: Curve }
  | { readonly type: 'ed25519' }
  | { readonly type: 'ml-dsa'; readonly set: MlDsaSet }
  | { readonly type: 'rsa'; readonly modulusBits: number }
  | { readonly type: 'aes'; readonly bytes: 32 }
  | { readonly type: 'hmac'; readonly bytes: 32 | 48 | 64 };

export function specFor(algorithm: Algorithm, modulusBits: number): KeySpec {
  const row = SCHEMES[algorithm];
  switch (row.scheme) {
    case 'ecdsa':
      return { type: 'ec', curve: row.curve };
    case 'eddsa':
      return { type: 'ed25519' };
    case 'ml-dsa':
      return { type: 'ml-dsa', set: row.set };
    case 'pkcs1':
    case 'pss':
    case 'oaep':
      return { type: 'rsa', modulusBits };
    case 'hmac':
      return { type: 'hmac', bytes: HASH_BYTES[row.hash] };
    case 'gcm':
      return { type: 'aes', bytes: 32 };
    default:
      return row satisfies never;
  }
}

const NEEDS_KEY_PER_TOKEN = {
  ec: false,
  ed25519: true,
  'ml-dsa': true,
  rsa: false,
  aes: false,
  hmac: false,
} satisfies Record<KeySpec['type'], boolean>;

/** True for key types that modules cannot wrap. Each token then gets its own key, and all are published. */
export function needsKeyPerToken({ type }: KeySpec): boolean {
  return NEEDS_KEY_PER_TOKEN[type];
}
