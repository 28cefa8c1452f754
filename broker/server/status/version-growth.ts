/** Warns before old key versions overfill a key set or a token. It reads only the catalog, and calls no token. */

import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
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
/** How many keys or versions of one alarm get a command. */
const MAX_ADVISED = 5;

type Named = Pick<KeyVersion, 'name'>;

export function versionGrowthAlarms(versions: readonly KeyVersion[], keys: Tokens, policy: Policy): Alarm[] {
  const published = publishedKeys(versions, policy).filter(isVerifying);
  return [
    ...largeSetAlarms(published),
    ...fullTokenAlarms(versions, keys),
    ...stillPublishedAlarms(published, policy),
    ...stillActiveAlarms(versions, policy),
  ];
}

function largeSetAlarms(published: readonly PublishedKey[]): Alarm[] {
  const large = [...Map.groupBy(published, ({ publication }) => publication.as)]
    .map(([name, members]) => {
      const jwks = [...new Map(members.map(({ kid, jwk }) => [kid, jwk])).values()];
      const kib = JSON.stringify({ keys: jwks }).length / 1024;
      const used = Math.max(jwks.length / MAX_JWKS_KEYS, kib / MAX_VERIFIER_KIB);
      return { name, versions: members.map(({ version }) => version), count: jwks.length, kib, used };
    })
    .filter(({ used }) => used >= WARNING_FRACTION)
    .sort((a, b) => b.used - a.used);
  const found = large.slice(0, SHOWN_SETS).map(({ name, versions, count, kib }) => {
    const summary = `the key set ${name} has ${count} keys in ${Math.ceil(kib)} KiB, from ${listed(countsByKey(versions))}; Lastmile rejects a set of over ${MAX_JWKS_KEYS} keys, and some verifiers one over ${MAX_VERIFIER_KIB} KiB`;
    return alarm('key-set-large', {
      about: [name],
      summary,
      remedy: shrinkSet(versions),
    });
  });
  const others = large.slice(SHOWN_SETS);
  if (others.length === 0) return found;
  const about = others.map(({ name }) => name);
  const remedy = shrinkSet(others.flatMap(({ versions }) => versions));
  return [
    ...found,
    alarm('key-set-large', { about, summary: `other large key sets: ${listed(about)}`, remedy }),
  ];
}

function shrinkSet(versions: readonly KeyVersion[]): Remedy {
  const old = versions.filter(({ state }) => state === 'deactivated');
  return [
    ...retirement(namesOf(old)),
    { setting: 'policy:keys[].publish.as', note: 'split the set', when: 'verifiers need all its keys' },
  ];
}

function retirement(keys: readonly string[]): Remedy {
  return [
    {
      setting: 'policy:keys[].retire.after',
      note: 'set it to the longest time for which signatures are verified',
    },
    ...keys.slice(0, MAX_ADVISED).map((key) => ({
      command: lastmileLine`keys retire ${key} --older-than 1s --reason '…'`,
      when: 'nobody verifies the signatures of its deactivated versions',
    })),
    ...listing(keys.length),
  ];
}

function listing(count: number): Step[] {
  return count > MAX_ADVISED ? [{ command: lastmileLine`keys list`, note: 'list the rest' }] : [];
}

function fullTokenAlarms(versions: readonly KeyVersion[], keys: Tokens): Alarm[] {
  const objects = versions
    .filter(({ state }) => state !== 'destroyed')
    .flatMap(({ name, objects }) => objects.map(({ tokenSerial }) => ({ name, tokenSerial })));
  const found: Alarm[] = [];
  for (const [serial, held] of Map.groupBy(objects, ({ tokenSerial }) => tokenSerial)) {
    const token = keys.tokenOf(serial);
    if (token === undefined) continue;
    const limit = profileOf(token)?.maxObjects;
    if (limit === undefined) continue;
    if (held.length < limit * WARNING_FRACTION) continue;
    const summary = `key versions take ${held.length} of the ${limit} objects of token ${token.name}, and rotations fail once it is full: ${listed(countsByKey(held))}`;
    found.push(
      alarm('key-versions-fill-token', {
        about: [token.name],
        summary,
        remedy: [
          { setting: 'policy:keys[].retire', note: 'for signing keys, set `after` and `destroy`' },
          {
            command: lastmileLine`keys retire --older-than 30d --destroy --reason '…'`,
            when: 'nobody verifies signatures that are older than 30 days',
          },
          {
            page: 'docs/guides/retire-keys.md#destroy-a-version',
            note: 'destroy the old versions of other keys',
          },
        ],
      }),
    );
  }
  return found;
}

function stillPublishedAlarms(published: readonly PublishedKey[], policy: Policy): Alarm[] {
  const old = [...new Set(published.map(({ version }) => version))]
    .filter(({ state }) => state === 'deactivated')
    .filter(({ name }) => policy.keyTerms(name)?.retire === undefined);
  const counts = countsByKey(old, MANY_VERSIONS);
  if (counts.length === 0) return [];
  const about = namesOf(old, MANY_VERSIONS);
  const summary = `deactivated versions stay published: ${listed(counts)}`;
  return [alarm('key-versions-stay-published', { about, summary, remedy: retirement(about) })];
}

function stillActiveAlarms(versions: readonly KeyVersion[], policy: Policy): Alarm[] {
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
  const about = byKey(replaced, MANY_VERSIONS).flatMap(([name, ofKey]) =>
    ofKey.map(({ version }) => `${name}@${version}`),
  );
  const summary = `replaced versions stay active, so they cannot be retired: ${listed(counts)}`;
  const remedy: Remedy = [
    { setting: 'policy:keys[].rotation.keep', note: 'set it, and the next rotation deactivates them' },
    ...about.slice(0, MAX_ADVISED).map((id) => ({
      command: lastmileLine`keys deactivate ${id} --reason '…'`,
      when: 'no workload pins that version',
    })),
    ...listing(about.length),
  ];
  return [alarm('key-versions-stay-active', { about, summary, remedy })];
}

function signsCrls({ objects }: KeyVersion, { certificateProfiles }: Policy): boolean {
  return certificateProfiles
    .filter(({ crl }) => crl !== undefined)
    .some((profile) => objects.some(({ publicKey }) => isIssuerKey(profile, publicKey)));
}

/** Groups the items of each key that has at least `minimum`, largest group first. */
function byKey<Item extends Named>(items: readonly Item[], minimum: number): [string, Item[]][] {
  return [...Map.groupBy(items, ({ name }) => name)]
    .filter(([, ofKey]) => ofKey.length >= minimum)
    .sort(([, a], [, b]) => b.length - a.length);
}

function namesOf(items: readonly Named[], minimum = 1): string[] {
  return byKey(items, minimum).map(([name]) => name);
}

function countsByKey(items: readonly Named[], minimum = 1): string[] {
  return byKey(items, minimum).map(([name, ofKey]) => `${name} (${ofKey.length})`);
}
