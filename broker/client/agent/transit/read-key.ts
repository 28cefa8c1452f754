/** Describes a key and its versions in the form of Transit's "read key". */

import { type Algorithm, isAlgorithm, schemeOf } from '../../../base/algorithms.ts';
import { publicKeyOfJwk } from '../../../base/jwk.ts';
import type { WatchedKey, WatchedVersion } from '../../client.ts';

/** An RSA key's type has its size instead, while its public key is listed. */
const TYPES = {
  ES256: 'ecdsa-p256',
  ES384: 'ecdsa-p384',
  ES512: 'ecdsa-p521',
  Ed25519: 'ed25519',
  RS256: 'rs256',
  RS384: 'rs384',
  RS512: 'rs512',
  PS256: 'ps256',
  PS384: 'ps384',
  PS512: 'ps512',
  'ML-DSA-44': 'ml-dsa-44',
  'ML-DSA-65': 'ml-dsa-65',
  'ML-DSA-87': 'ml-dsa-87',
  HS256: 'hmac',
  HS384: 'hmac',
  HS512: 'hmac',
  A256GCM: 'aes256-gcm96',
  'RSA-OAEP-256': 'rsa-oaep-256',
  ES256K: 'ecdsa-secp256k1',
} satisfies Record<Algorithm, string>;
/** The states in which a version's public key is still, or already, trusted. */
const LISTED_STATES = ['pre-activation', 'active', 'deactivated'];

export function listedVersions({ purpose, versions }: WatchedKey): readonly WatchedVersion[] {
  const isRetired = ({ state, jwks }: WatchedVersion): boolean =>
    purpose === 'sign' && state === 'deactivated' && jwks.length === 0;
  return versions.filter((version) => LISTED_STATES.includes(version.state) && !isRetired(version));
}

/** Clients expect the latest version to be the one that signs, which a prepared version is not yet. */
export function latestVersion(listed: readonly WatchedVersion[]): WatchedVersion | undefined {
  return ['active', 'deactivated']
    .map((wanted) => listed.filter(({ state, rolledBack }) => state === wanted && !rolledBack).at(-1))
    .find((version) => version !== undefined);
}

export function describeKey(watched: WatchedKey): { type: string; [field: string]: unknown } {
  const { key, purpose, versions } = watched;
  const listed = listedVersions(watched);
  const latest = latestVersion(listed);
  return {
    name: key,
    type: typeOf(latest ?? versions.at(-1)!),
    latest_version: latest?.version ?? 0,
    min_decryption_version: listed[0]?.version ?? 0,
    min_encryption_version: 0,
    min_available_version: 0,
    derived: false,
    exportable: false,
    allow_plaintext_backup: false,
    deletion_allowed: false,
    supports_derivation: false,
    supports_signing: purpose === 'sign',
    supports_encryption: purpose === 'encrypt',
    supports_decryption: purpose === 'encrypt',
    keys: Object.fromEntries(listed.map((version) => [version.version, describeVersion(version)])),
  };
}

function describeVersion(version: WatchedVersion): object {
  const { state, algorithms, jwks } = version;
  // If each token has its own key pair, one public key would reject the other tokens' signatures.
  const publicKey = jwks.length === 1 ? encodePublicKey(jwks[0]!) : undefined;
  return { name: typeOf(version), state, algorithms, public_key: publicKey, jwks };
}

function typeOf({ algorithms: [algorithm = ''], jwks: [jwk] }: WatchedVersion): string {
  if (jwk?.['kty'] === 'RSA') return `rsa-${Buffer.from(String(jwk['n']), 'base64url').length * 8}`;
  if (jwk?.['kty'] === 'OKP') return 'ed25519';
  if (isAlgorithm(algorithm)) return TYPES[algorithm];
  return schemeOf(algorithm) === 'hmac' ? 'hmac' : algorithm.toLowerCase();
}

/** Transit gives Ed25519 keys as raw base64, and EC and RSA keys as PEM. */
function encodePublicKey(jwk: WatchedVersion['jwks'][number]): string | undefined {
  if (jwk['kty'] === 'OKP') return Buffer.from(String(jwk['x']), 'base64url').toString('base64');
  if (jwk['kty'] !== 'EC' && jwk['kty'] !== 'RSA') return undefined;
  return publicKeyOfJwk(jwk).export({ type: 'spki', format: 'pem' }).toString();
}
