/** Warns before old key versions overfill a key set or a token. It reads only the catalog, and calls no token. */

import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { commandName } from '../../common/command-hint.ts';
import { MAX_JWKS_KEYS } from '../../identity/jwt/jwks.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import { isVerifying, type PublishedKey, publishedKeys } from '../../keys/publication/key-set.ts';
import { replacedBy } from '../../keys/rotation/rotation-state.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { isIssuerKey } from '../policy/issuer-validity.ts';
import { listed } from './listed.ts';

type Policy = Pick<PolicySet, 'keyTerms' | 'certificateProfiles'>;
type Tokens = Pick<TokenKeys, 'tokenOf'>;

const WARNING_FRACTION = 0.75;
/** The default download limit of Nimbus JOSE, which many Java verifiers use. */
const MAX_VERIFIER_KIB = 50;
/** Fewer old versions of one key are normal around a rotation. */
const MANY_VERSIONS = 3;
const SHOWN_SETS = 3;

export function versionGrowthWarnings(
  versions: readonly KeyVersion[],
  keys: Tokens,
  policy: Policy,
): readonly string[] {
  const published = publishedKeys(versions, policy).filter(isVerifying);
  return [
    ...largeSetWarnings(published),
    ...fullTokenWarnings(versions, keys),
    ...stillPublishedWarnings(published, policy),
    ...stillActiveWarnings(versions, policy),
  ];
}

function largeSetWarnings(published: readonly PublishedKey[]): readonly string[] {
  const large = [...Map.groupBy(published, ({ publication }) => publication.as)]
    .map(([name, members]) => {
      const jwks = [...new Map(members.map(({ kid, jwk }) => [kid, jwk])).values()];
      const kib = JSON.stringify({ keys: jwks }).length / 1024;
      const used = Math.max(jwks.length / MAX_JWKS_KEYS, kib / MAX_VERIFIER_KIB);
      return { name, members, count: jwks.length, kib, used };
    })
    .filter(({ used }) => used >= WARNING_FRACTION)
    .sort((a, b) => b.used - a.used);
  const found = large
    .slice(0, SHOWN_SETS)
    .map(
      ({ name, members, count, kib }) =>
        `the key set ${name} has ${count} keys in ${Math.ceil(kib)} KiB, from ${listed(countsByKey(members.map(({ version }) => version)))}; Lastmile rejects a set of over ${MAX_JWKS_KEYS} keys, and some verifiers one over ${MAX_VERIFIER_KIB} KiB: set retire.after in the policy, run ${commandName('keys retire')}, or split the set`,
    );
  const others = large.slice(SHOWN_SETS).map(({ name }) => name);
  if (others.length > 0) found.push(`other large key sets: ${listed(others)}`);
  return found;
}

function fullTokenWarnings(versions: readonly KeyVersion[], keys: Tokens): readonly string[] {
  const objects = versions
    .filter(({ state }) => state !== 'destroyed')
    .flatMap(({ name, objects }) => objects.map(({ tokenSerial }) => ({ name, tokenSerial })));
  const found: string[] = [];
  for (const [serial, held] of Map.groupBy(objects, ({ tokenSerial }) => tokenSerial)) {
    const token = keys.tokenOf(serial);
    if (token === undefined) continue;
    const limit = profileOf(token)?.maxObjects;
    if (limit === undefined) continue;
    if (held.length < limit * WARNING_FRACTION) continue;
    found.push(
      `key versions take ${held.length} of the ${limit} objects of token ${token.name}, and rotations fail once it is full: ${listed(countsByKey(held))}; for signing keys, set retire.after and retire.destroy in the policy or run ${commandName('keys retire')}; for others, use ${commandName('keys destroy')}`,
    );
  }
  return found;
}

function stillPublishedWarnings(published: readonly PublishedKey[], policy: Policy): readonly string[] {
  const old = [...new Set(published.map(({ version }) => version))]
    .filter(({ state }) => state === 'deactivated')
    .filter(({ name }) => policy.keyTerms(name)?.retire === undefined);
  const counts = countsByKey(old, MANY_VERSIONS);
  if (counts.length === 0) return [];
  return [
    `deactivated versions stay published: ${listed(counts)}; set retire.after in the policy, or run ${commandName('keys retire')}`,
  ];
}

function stillActiveWarnings(versions: readonly KeyVersion[], policy: Policy): readonly string[] {
  const active = versions.filter(({ state }) => state === 'active');
  const replaced: KeyVersion[] = [];
  for (const [name, ofKey] of Map.groupBy(active, (version) => version.name)) {
    const newest = ofKey.at(-1);
    if (newest === undefined || ofKey.length <= MANY_VERSIONS) continue;
    if (isReservedKeyName(name)) continue;
    if (policy.keyTerms(name)?.rotation.keepMs !== undefined) continue;
    // A CA version must stay active to sign CRLs until its certificates expire.
    if (signsCrls(newest, policy)) continue;
    replaced.push(...replacedBy(newest.version, ofKey));
  }
  const counts = countsByKey(replaced, MANY_VERSIONS);
  if (counts.length === 0) return [];
  return [
    `replaced versions stay active, so they cannot be retired: ${listed(counts)}; set rotation.keep in the policy, and the next rotation deactivates them`,
  ];
}

function signsCrls({ objects }: KeyVersion, { certificateProfiles }: Policy): boolean {
  return certificateProfiles
    .filter(({ crl }) => crl !== undefined)
    .some((profile) => objects.some(({ publicKey }) => isIssuerKey(profile, publicKey)));
}

/** Returns `name (count)` for each key with at least `minimum` items, largest first. */
function countsByKey(items: readonly { readonly name: string }[], minimum = 1): readonly string[] {
  return [...Map.groupBy(items, ({ name }) => name)]
    .filter(([, ofKey]) => ofKey.length >= minimum)
    .sort(([, a], [, b]) => b.length - a.length)
    .map(([name, ofKey]) => `${name} (${ofKey.length})`);
}
