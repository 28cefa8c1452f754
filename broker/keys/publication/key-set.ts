/** Builds the JWK Sets (RFC 7517) and OpenID Connect discovery documents, which are the same for all callers. */

import type { Algorithm } from '../../../hsm-adapters/algorithms.ts';
import type { PolicySet, Publication } from '../../../policy/decision.ts';
import type { StaticDocument } from '../../proto/static-document.ts';
import { CompromisedKeys } from '../compromised-keys.ts';
import { everyObject, type KeyVersion, publishKey } from '../key-catalog.ts';
import { shownState } from '../key-hold.ts';
import { isPublished, type KeyState } from '../key-state.ts';
import { distinctPublicKeys } from '../public-keys.ts';

/** How long a verifier may cache the key status list and the log key. */
export const STATUS_MAX_AGE_SECONDS = 60;

/** A public key as verifiers see it, in any state. */
interface KeyWithState extends VerifyingKey {
  readonly version: KeyVersion;
  readonly state: KeyState;
  /** RFC 3339, or empty if unknown. */
  readonly since: string;
}

/** A public key that the policy publishes. */
export interface PublishedKey extends KeyWithState {
  readonly publication: Publication;
}

export const isVerifying = ({ state, version }: KeyWithState): boolean =>
  isPublished({ state, stateMark: version.stateMark });

/** Returns signing keys only. Takes the whole catalog, because a key compromised under one name is so under all. */
export function publishedKeys(
  versions: readonly KeyVersion[],
  policy: Pick<PolicySet, 'keyTerms'>,
): readonly PublishedKey[] {
  const compromised = new CompromisedKeys();
  for (const version of versions) compromised.note(everyObject(version), version.compromisedAt);
  return versions.flatMap((version) => {
    const publication = version.purpose === 'sign' ? policy.keyTerms(version.name)?.publication : undefined;
    if (publication === undefined) return [];
    return keysWithState(version, compromised).map((key) => ({ ...key, publication }));
  });
}

/** Returns the JWKs of these versions that a verifier should accept, as a published set would list them. */
export function acceptedJwks(
  versions: readonly KeyVersion[],
  compromised: CompromisedKeys,
): readonly object[] {
  return distinctJwks(versions.flatMap((version) => keysWithState(version, compromised)).filter(isVerifying));
}

function keysWithState(version: KeyVersion, compromised: CompromisedKeys): readonly KeyWithState[] {
  return verifyingKeysOf(version).map((key) => {
    // Keep reporting a compromise after destruction, which does not make an attacker's signatures trustworthy.
    const lostAt = compromised.since(key.spki);
    if (lostAt !== undefined) return { ...key, version, state: 'compromised', since: lostAt };
    return { ...key, version, state: shownState(version), since: version.stateSince };
  });
}

function distinctJwks(keys: readonly VerifyingKey[]): readonly object[] {
  return [...new Map(keys.map(({ kid, jwk }) => [kid, jwk])).values()];
}

interface VerifyingKey {
  readonly spki: Uint8Array;
  readonly kid: string;
  readonly jwk: object;
}

/** Safe to cache, because a `KeyVersion` is immutable. */
const verifyingKeys = new WeakMap<KeyVersion, readonly VerifyingKey[]>();

/** Returns several keys if the version has a different key pair on each token. */
function verifyingKeysOf(version: KeyVersion): readonly VerifyingKey[] {
  let keys = verifyingKeys.get(version);
  if (keys === undefined) {
    keys = distinctPublicKeys(version).map((spki) => verifyingKey(spki, version.algorithms));
    verifyingKeys.set(version, keys);
  }
  return keys;
}

/**
 * Returns the JWK for verifiers. `alg` is set only if it is unambiguous: an RSA key may have several algorithms, and
 * Ed25519 has two names (RFC 9864), and libraries reject a JWT that uses the other one.
 */
export function verifyingKey(spki: Uint8Array, algorithms: readonly Algorithm[]): VerifyingKey {
  const { kid, jwk } = publishKey(spki, algorithms[0] === 'Ed25519' ? [] : algorithms);
  return { spki, kid, jwk: { ...jwk, use: 'sig' } };
}

export function keySet(path: string, maxAgeSeconds: number, keys: readonly object[]): StaticDocument {
  return { path, type: 'application/jwk-set+json', maxAgeSeconds, body: JSON.stringify({ keys }) };
}

/** A published path with no keys gets an empty set, which differs from not found. */
export function keySetDocuments(
  origin: string,
  { as, maxAgeMs }: Publication,
  verifying: readonly PublishedKey[],
): readonly [keySet: StaticDocument, discovery: StaticDocument] {
  const maxAgeSeconds = Math.floor(maxAgeMs / 1000);
  const jwks = distinctJwks(verifying);
  const algorithms = new Set(verifying.flatMap(({ version }) => version.algorithms));
  return [
    keySet(`/${as}/jwks.json`, maxAgeSeconds, jwks),
    discovery(`${origin}/${as}`, `/${as}/.well-known/openid-configuration`, maxAgeSeconds, [...algorithms]),
  ];
}

/** Returns only the verification members of OpenID Connect Discovery 1.0, section 3: there are no login endpoints. */
function discovery(
  issuer: string,
  path: string,
  maxAgeSeconds: number,
  algorithms: readonly Algorithm[],
): StaticDocument {
  const body = {
    issuer,
    jwks_uri: `${issuer}/jwks.json`,
    response_types_supported: ['id_token'],
    subject_types_supported: ['public'],
    id_token_signing_alg_values_supported: algorithms
      .flatMap((algorithm) => (algorithm === 'Ed25519' ? ['EdDSA', 'Ed25519'] : [algorithm]))
      .sort(),
  };
  return { path, type: 'application/json', maxAgeSeconds, body: JSON.stringify(body) };
}
