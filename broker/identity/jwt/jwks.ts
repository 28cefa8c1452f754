/** Reads the public keys of an issuer (RFC 7517). The key decides which algorithms it verifies, never the JWT. */

import { createPublicKey, type KeyObject, type webcrypto } from 'node:crypto';
import { rsaProblem } from '../../../policy/names/rsa-floor.ts';
import { isJsonObject, type JsonObject, parseStrictJson } from './strict-json.ts';

export interface IssuerKey {
  readonly kid: string | undefined;
  readonly algorithms: readonly string[];
  /** `kty` and the public parameters, nothing else. */
  readonly jwk: webcrypto.JsonWebKey;
}

export const MAX_JWKS_BYTES = 256 * 1024;
const MAX_KEYS = 64;

/** By `crv`; of RSA, by `kty`. */
export const JWS_ALGORITHMS: ReadonlyMap<unknown, readonly string[]> = new Map([
  ['RSA', ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512']],
  ['P-256', ['ES256']],
  ['P-384', ['ES384']],
  ['P-521', ['ES512']],
  ['Ed25519', ['Ed25519', 'EdDSA']],
]);

/**
 * Keys that are not for signatures, or cannot be used, are left out (RFC 7517, section 5): none may remain.
 *
 * @throws Error that says why this is no JWK Set
 */
export function readJwks(bytes: Uint8Array): readonly IssuerKey[] {
  if (bytes.length > MAX_JWKS_BYTES) throw new Error(`the JWK Set is larger than ${MAX_JWKS_BYTES} bytes`);
  const document = parseStrictJson(bytes, { what: 'the keys', maxDepth: 8, integers: false });
  const keys = isJsonObject(document) ? document['keys'] : undefined;
  if (!Array.isArray(keys)) throw new Error('the JWK Set has no list in `keys`');
  if (keys.length > MAX_KEYS) throw new Error(`the JWK Set has more than ${MAX_KEYS} keys`);
  return keys.filter(isJsonObject).flatMap((jwk) => {
    const { use = 'sig', key_ops: operations = ['verify'] } = jwk;
    return use === 'sig' && Array.isArray(operations) && operations.includes('verify')
      ? (issuerKey(jwk) ?? [])
      : [];
  });
}

/** Undefined for a key that is malformed, symmetric, too weak, or published with its private half. */
export function issuerKey(written: JsonObject): IssuerKey | undefined {
  const { kid, alg, d } = written;
  if (d !== undefined || (kid !== undefined && (typeof kid !== 'string' || kid.length > 256)))
    return undefined;
  // Node takes quadratic time to tell a long exponent. 44 characters are more than the 256 bits that are accepted.
  if (typeof written['e'] === 'string' && written['e'].length > 44) return undefined;
  let key: KeyObject;
  try {
    key = createPublicKey({ key: written, format: 'jwk' });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    return undefined;
  }
  const { modulusLength = 0, publicExponent = 0n } = key.asymmetricKeyDetails ?? {};
  if (key.asymmetricKeyType === 'rsa' && rsaProblem(modulusLength, publicExponent) !== undefined)
    return undefined;
  const jwk = key.export({ format: 'jwk' });
  const algorithms = JWS_ALGORITHMS.get(jwk.crv ?? jwk.kty)?.filter((name) => name === (alg ?? name)) ?? [];
  return algorithms.length === 0 ? undefined : { kid, algorithms, jwk };
}
