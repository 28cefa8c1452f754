/** Parses an issuer's public keys (RFC 7517). The key determines the allowed algorithms; the JWT never does. */

import { createPublicKey, type KeyObject, type webcrypto } from 'node:crypto';
import { rsaProblem } from '../../../policy/names/rsa-limits.ts';
import { decodeText } from '../../base/decode.ts';
import { isJsonObject, type JsonObject, parseStrictJson } from './strict-json.ts';

export interface IssuerKey {
  readonly kid: string | undefined;
  readonly algorithms: readonly string[];
  /** `kty` and the public parameters, nothing else. */
  readonly jwk: webcrypto.JsonWebKey;
}

export interface SkippedKey {
  readonly message: string;
  /** True for an encryption key, which many issuers publish beside their signing keys. */
  readonly isExpected: boolean;
}

export const MAX_JWKS_BYTES = 256 * 1024;
export const MAX_JWKS_KEYS = 64;

const PUBLIC_PARAMETERS: ReadonlyMap<unknown, readonly string[]> = new Map([
  ['RSA', ['n', 'e']],
  ['EC', ['crv', 'x', 'y']],
  ['OKP', ['crv', 'x']],
]);

/** Allowed algorithms, keyed by `crv`, or by `kty` for RSA. */
export const JWS_ALGORITHMS: ReadonlyMap<unknown, readonly string[]> = new Map([
  ['RSA', ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512']],
  ['P-256', ['ES256']],
  ['P-384', ['ES384']],
  ['P-521', ['ES512']],
  ['Ed25519', ['Ed25519', 'EdDSA']],
]);

/** Returns the usable signature keys, if any, and skips the rest (RFC 7517, section 5). Throws if not a JWK Set. */
export function readJwks(bytes: Uint8Array, onSkipped?: (key: SkippedKey) => void): readonly IssuerKey[] {
  if (bytes.length > MAX_JWKS_BYTES) throw new Error(`the JWK Set is larger than ${MAX_JWKS_BYTES} bytes`);
  const document = readJsonDocument(bytes, 'the JWK Set', 'the keys');
  const keys = document['keys'] === null ? [] : document['keys'];
  if (!Array.isArray(keys)) throw new Error('the JWK Set has no list in `keys`');
  if (keys.length > MAX_JWKS_KEYS) throw new Error(`the JWK Set has more than ${MAX_JWKS_KEYS} keys`);
  return keys.flatMap((written, index) => {
    const jwk = isJsonObject(written) ? withoutEmptyMembers(written) : {};
    const { use = 'sig', key_ops: operations = ['verify'] } = jwk;
    const isForSignatures = use === 'sig' && Array.isArray(operations) && operations.includes('verify');
    const key = isForSignatures ? readKey(jwk) : '`use` or `key_ops` says that it is not for signatures';
    if (typeof key !== 'string') return [key];
    onSkipped?.({ message: describeSkipped(jwk, index, key), isExpected: use === 'enc' });
    return [];
  });
}

/** Accepts any common text encoding. Returns `{}` for JSON that is not an object. @throws Error */
export function readJsonDocument(bytes: Uint8Array, name: string, what: string): JsonObject {
  const text = Buffer.from(decodeText(bytes, name));
  const document = parseStrictJson(text, { what, maxDepth: 8, integers: false });
  return isJsonObject(document) ? document : {};
}

/** Serializers such as .NET's write `null`, `""` or `[]` for a member that a key does not have. */
export function withoutEmptyMembers<T>(jwk: Readonly<Record<string, T>>): Record<string, T> {
  const isEmpty = (value: T) =>
    value === null || value === '' || (Array.isArray(value) && value.length === 0);
  return Object.fromEntries(Object.entries(jwk).filter(([, value]) => !isEmpty(value)));
}

export function describeSkipped(
  { kid }: Readonly<Record<string, unknown>>,
  index: number,
  why: string,
): string {
  const name = typeof kid === 'string' ? `"${kid.slice(0, 64).replace(/[^ -~]/g, '?')}"` : index + 1;
  return `key ${name} is skipped: ${why}`;
}

export function issuerKey(written: JsonObject): IssuerKey | undefined {
  const key = readKey(written);
  return typeof key === 'string' ? undefined : key;
}

/** Parses a JWK. Returns a reason string if the key is malformed, symmetric, too weak or includes its private key. */
export function readKey(written: JsonObject): IssuerKey | string {
  const { kid, kty, alg, d, e } = written;
  if (d !== undefined) return 'it contains the private key (`d`)';
  if (kid !== undefined && (typeof kid !== 'string' || kid.length > 256))
    return '`kid` is not a string of at most 256 characters';
  const required = PUBLIC_PARAMETERS.get(kty);
  if (required === undefined) return '`kty` is not RSA, EC or OKP';
  const missing = required.filter((name) => written[name] === undefined);
  if (missing.length > 0) return `it lacks \`${missing.join('` and `')}\``;
  // Node takes quadratic time to report a long exponent. 44 characters already exceed the 256-bit limit.
  if (typeof e === 'string' && e.length > 44) return 'its exponent is too large';
  let key: KeyObject;
  try {
    key = createPublicKey({ key: written, format: 'jwk' });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    return 'its parameters are not a valid public key';
  }
  const { modulusLength = 0, publicExponent = 0n } = key.asymmetricKeyDetails ?? {};
  const weakness = key.asymmetricKeyType === 'rsa' ? rsaProblem(modulusLength, publicExponent) : undefined;
  if (weakness !== undefined) return `it ${weakness}`;
  const jwk = key.export({ format: 'jwk' });
  const supported = JWS_ALGORITHMS.get(jwk.crv ?? jwk.kty);
  if (supported === undefined) return `the curve ${jwk.crv} is not supported`;
  const algorithms = supported.filter((name) => name === (alg ?? name));
  return algorithms.length === 0 ? `\`alg\` is not one of ${supported.join(', ')}` : { kid, algorithms, jwk };
}
