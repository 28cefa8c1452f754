/**
 * Holds the facts of each key algorithm, by JOSE name (RFC 7518, RFC 8812, RFC 9864, RFC 9964), and of each curve.
 * Modules that the SDK loads import only its types.
 */

export type HashName = 'sha256' | 'sha384' | 'sha512';
export const HASH_BYTES = { sha256: 32, sha384: 48, sha512: 64 } as const satisfies Record<HashName, number>;

interface CurveRow {
  readonly opensslName: string;
  /** The DER object identifier in hex, as stored in CKA_EC_PARAMS. */
  readonly oid: string;
  /** The length of one point coordinate, which is also the length of r and of s. */
  readonly bytes: number;
  /** The group order, from SP 800-186, section 3.2.1, or SEC 2. */
  readonly order: bigint;
  /** True if OpenSSL's FIPS provider has the curve. */
  readonly inFipsMode: boolean;
  /** True if the curve's verifiers reject a high s (BIP 146, EIP-2). */
  readonly needsLowS: boolean;
}

/** By the `crv` of a JWK. */
export const CURVE_FACTS = {
  'P-256': {
    opensslName: 'prime256v1',
    oid: '06082a8648ce3d030107',
    bytes: 32,
    order: 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n,
    inFipsMode: true,
    needsLowS: false,
  },
  'P-384': {
    opensslName: 'secp384r1',
    oid: '06052b81040022',
    bytes: 48,
    order:
      0xffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973n,
    inFipsMode: true,
    needsLowS: false,
  },
  'P-521': {
    opensslName: 'secp521r1',
    oid: '06052b81040023',
    bytes: 66,
    order:
      0x1fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409n,
    inFipsMode: true,
    needsLowS: false,
  },
  secp256k1: {
    opensslName: 'secp256k1',
    oid: '06052b8104000a',
    bytes: 32,
    order: 0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141n,
    inFipsMode: false,
    needsLowS: true,
  },
} as const satisfies Record<string, CurveRow>;
export type Curve = keyof typeof CURVE_FACTS;
export const CURVES = Object.keys(CURVE_FACTS) as readonly Curve[];

/** The sizes are from FIPS 204, table 2. */
export const ML_DSA_FACTS = {
  44: { name: 'ML-DSA-44', opensslName: 'ml-dsa-44', publicKeyBytes: 1312, signatureBytes: 2420 },
  65: { name: 'ML-DSA-65', opensslName: 'ml-dsa-65', publicKeyBytes: 1952, signatureBytes: 3309 },
  87: { name: 'ML-DSA-87', opensslName: 'ml-dsa-87', publicKeyBytes: 2592, signatureBytes: 4627 },
} as const;
export type MlDsaSet = keyof typeof ML_DSA_FACTS;
export const ML_DSA_SETS = Object.keys(ML_DSA_FACTS).map(Number) as readonly MlDsaSet[];

/** A key has one purpose, which corresponds to one pair of usage flags. MACs use C_Sign too, but have their own. */
export type KeyPurpose = 'sign' | 'encrypt' | 'mac';

/** What all algorithms of a scheme share. PSS uses a salt as long as the hash, and MGF1 with the same hash. */
const SCHEME_FACTS = {
  ecdsa: { purpose: 'sign', isRsa: false, signsDigest: true },
  eddsa: { purpose: 'sign', isRsa: false, signsDigest: false },
  pkcs1: { purpose: 'sign', isRsa: true, signsDigest: true },
  pss: { purpose: 'sign', isRsa: true, signsDigest: true },
  'ml-dsa': { purpose: 'sign', isRsa: false, signsDigest: false },
  hmac: { purpose: 'mac', isRsa: false, signsDigest: false },
  gcm: { purpose: 'encrypt', isRsa: false, signsDigest: false },
  oaep: { purpose: 'encrypt', isRsa: true, signsDigest: false },
} as const satisfies Record<string, { purpose: KeyPurpose; isRsa: boolean; signsDigest: boolean }>;
type Scheme = keyof typeof SCHEME_FACTS;

interface AlgorithmRow {
  readonly scheme: Scheme;
  readonly hash?: HashName;
  readonly curve?: Curve;
  readonly set?: MlDsaSet;
  /** Support varies by firmware and mode, and no mechanism list shows it. Its absence is no fault. */
  readonly isOptional: boolean;
}

/** Frames identify an algorithm by its position in this table, so only append. */
export const SCHEMES = {
  ES256: { scheme: 'ecdsa', hash: 'sha256', curve: 'P-256', isOptional: false },
  ES384: { scheme: 'ecdsa', hash: 'sha384', curve: 'P-384', isOptional: false },
  ES512: { scheme: 'ecdsa', hash: 'sha512', curve: 'P-521', isOptional: false },
  Ed25519: { scheme: 'eddsa', isOptional: false },
  RS256: { scheme: 'pkcs1', hash: 'sha256', isOptional: false },
  RS384: { scheme: 'pkcs1', hash: 'sha384', isOptional: false },
  RS512: { scheme: 'pkcs1', hash: 'sha512', isOptional: false },
  PS256: { scheme: 'pss', hash: 'sha256', isOptional: false },
  PS384: { scheme: 'pss', hash: 'sha384', isOptional: false },
  PS512: { scheme: 'pss', hash: 'sha512', isOptional: false },
  'ML-DSA-44': { scheme: 'ml-dsa', set: 44, isOptional: false },
  'ML-DSA-65': { scheme: 'ml-dsa', set: 65, isOptional: false },
  'ML-DSA-87': { scheme: 'ml-dsa', set: 87, isOptional: false },
  HS256: { scheme: 'hmac', hash: 'sha256', isOptional: false },
  HS384: { scheme: 'hmac', hash: 'sha384', isOptional: false },
  HS512: { scheme: 'hmac', hash: 'sha512', isOptional: false },
  A256GCM: { scheme: 'gcm', isOptional: false },
  'RSA-OAEP-256': { scheme: 'oaep', hash: 'sha256', isOptional: false },
  ES256K: { scheme: 'ecdsa', hash: 'sha256', curve: 'secp256k1', isOptional: true },
} as const satisfies Record<string, AlgorithmRow>;

export type Algorithm = keyof typeof SCHEMES;
type RowOf<A extends Algorithm> = (typeof SCHEMES)[A] & (typeof SCHEME_FACTS)[(typeof SCHEMES)[A]['scheme']];
/** The algorithms that have these facts, such as `{ scheme: 'ecdsa' }`. */
export type AlgorithmWith<Facts> = { [A in Algorithm]: RowOf<A> extends Facts ? A : never }[Algorithm];
export type SignatureAlgorithm = AlgorithmWith<{ purpose: 'sign' }>;
export type EncryptionAlgorithm = AlgorithmWith<{ purpose: 'encrypt' }>;

/** In the order of the table. A module may support only some. */
export const ALGORITHMS = Object.keys(SCHEMES) as readonly Algorithm[];
export const SIGNATURE_ALGORITHMS: readonly SignatureAlgorithm[] = ALGORITHMS.filter(isSignatureAlgorithm);

/** False for the alias `EdDSA`. */
export function isAlgorithm(name: string): name is Algorithm {
  return Object.hasOwn(SCHEMES, name);
}

export function isSignatureAlgorithm(name: string): name is SignatureAlgorithm {
  return isAlgorithm(name) && purposeOf(name) === 'sign';
}

export function isEncryptionAlgorithm(name: string): name is EncryptionAlgorithm {
  return isAlgorithm(name) && purposeOf(name) === 'encrypt';
}

/** True if the public key encrypts, so that a token only decrypts. */
export function isRsaEncryption(name: string | undefined): boolean {
  return name !== undefined && isAlgorithm(name) && SCHEMES[name].scheme === 'oaep';
}

/** Maps `EdDSA` to its current name, `Ed25519` (RFC 9864, section 2.2). Returns any other name unchanged. */
export function canonicalAlgorithmName(name: string): string {
  return name === 'EdDSA' ? 'Ed25519' : name;
}

export function parseAlgorithm(name: string): Algorithm | undefined {
  const current = canonicalAlgorithmName(name);
  return isAlgorithm(current) ? current : undefined;
}

export function purposeOf(algorithm: Algorithm): KeyPurpose {
  return SCHEME_FACTS[SCHEMES[algorithm].scheme].purpose;
}

/** Returns the hash whose digest an algorithm signs. Undefined if it takes whole messages, or is not in the table. */
export function signedHashOf(name: string): HashName | undefined {
  if (!isAlgorithm(name)) return undefined;
  const { scheme, hash }: AlgorithmRow = SCHEMES[name];
  return SCHEME_FACTS[scheme].signsDigest ? hash : undefined;
}

/** For schemes that have one algorithm for each hash. */
export function algorithmWithHash(scheme: 'pkcs1' | 'pss' | 'hmac', hash: HashName): Algorithm {
  for (const algorithm of ALGORITHMS) {
    const row: AlgorithmRow = SCHEMES[algorithm];
    if (row.scheme === scheme && row.hash === hash) return algorithm;
  }
  throw new RangeError(`no ${scheme} algorithm uses ${hash}`);
}

/** JOSE's families of names. The first match counts. */
const FAMILIES = [
  ['ES', 'ecdsa'],
  ['RSA', 'oaep'],
  ['RS', 'pkcs1'],
  ['PS', 'pss'],
  ['HS', 'hmac'],
] as const;

/**
 * Returns an algorithm's scheme. A newer broker may report a name that the table lacks, which gets the scheme of its
 * family. So a result does not show that the name is valid: `parseAlgorithm` does.
 */
export function schemeOf(name: string): Scheme | undefined {
  if (isAlgorithm(name)) return SCHEMES[name].scheme;
  return FAMILIES.find(([prefix]) => name.startsWith(prefix))?.[1];
}

/** True for RSA signatures and RSA encryption. Treats an unknown name as `schemeOf` does. */
export function usesRsaKey(name: string): boolean {
  const scheme = schemeOf(name);
  return scheme !== undefined && SCHEME_FACTS[scheme].isRsa;
}
