/** Searches for the profile overrides with which a token does what the broker needs. */

import { ALGORITHMS, type Algorithm, purposeOf, specFor } from '../../algorithms.ts';
import {
  OMITTABLE_ATTRIBUTES,
  type OmittedAttribute,
  type Profile,
  type ProfileOverrides,
} from '../../profiles/profile.ts';
import { findProfile, PROFILES } from '../../profiles/profiles.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { CKA } from '../cryptoki/constants.ts';
import { mechanismType } from '../cryptoki/mechanisms.ts';
import { isSecret } from '../objects/templates.ts';
import type { KeyKind, ProbeKey, ProbeKeys, Refusal } from './probe-keys.ts';

export function keyKindOf(algorithm: Algorithm): KeyKind {
  return { spec: specFor(algorithm, 2048), purpose: purposeOf(algorithm) };
}

export interface AlgorithmResult {
  /** Undefined if no key could be created. */
  readonly key: ProbeKey | undefined;
  /** Undefined if the algorithm works. */
  readonly why: string | undefined;
}

export function isCreatable({ key, why }: AlgorithmResult): boolean {
  return why === undefined && key?.notCreated === undefined;
}

/** One candidate correction. `says` describes the token's behaviour that makes it necessary. */
interface Fix {
  readonly says: string;
  readonly omit?: OmittedAttribute;
  readonly set?: ProfileOverrides;
}

interface Trials {
  readonly keys: ProbeKeys;
  /** The mechanisms that the token lists. No other vendor number is ever sent. */
  readonly listed: ReadonlySet<number>;
  /** Returns the reason that the algorithm fails with this key, or undefined if it works. */
  use(profile: Profile, algorithm: Algorithm, key: ProbeKey): Promise<string | undefined>;
  tell(finding: DoctorFinding): void;
}

const USAGE_FLAGS: readonly OmittedAttribute[] = ['CKA_DERIVE', 'CKA_SIGN_RECOVER', 'CKA_VERIFY_RECOVER'];
/** One algorithm for each key type that `keys create` replicates, the most widely supported first. */
const REPLICATED = ['ES256', 'A256GCM', 'HS256', 'RS256'] as const;

/** Adopts a fix only after the failing operation has succeeded with it. */
export class OverrideSearch {
  /** The configured profile with the fixes adopted so far. */
  profile: Profile;
  #overrides: ProfileOverrides;
  readonly #trials: Trials;

  constructor(profile: Profile, configured: ProfileOverrides, trials: Trials) {
    this.profile = profile;
    this.#overrides = configured;
    this.#trials = trials;
  }

  adopt(fixes: readonly Fix[]): void {
    if (fixes.length === 0) return;
    this.#overrides = this.#overridesOf(fixes);
    this.profile = this.#with([]);
    this.#trials.tell({ kind: 'fix', overrides: this.#overrides, reasons: fixes.map(({ says }) => says) });
  }

  #overridesOf(fixes: readonly Fix[]): ProfileOverrides {
    const omits = fixes.flatMap(({ omit }) => omit ?? []);
    let all =
      omits.length === 0 ? this.#overrides : { ...this.#overrides, omits: [...this.profile.omits, ...omits] };
    for (const { set } of fixes)
      all = { ...all, ...set, ...(set?.keyWrap && { keyWrap: { ...all.keyWrap, ...set.keyWrap } }) };
    return all;
  }

  #with(fixes: readonly Fix[]): Profile {
    return findProfile(this.profile.name, this.#overridesOf(fixes))!;
  }

  templates(): void {
    const searched = new Set<string>();
    for (const kind of ALGORITHMS.map(keyKindOf)) {
      const { type } = kind.spec;
      this.#trials.tell({ kind: 'step', step: `trying templates for ${type} keys` });
      const key = this.#trials.keys.key(this.profile, kind.spec, kind.purpose);
      if (!('why' in key) || key.cause === 'other' || searched.has(type)) continue;
      searched.add(type);
      const accepted = key.cause === 'template' ? this.#acceptedTemplate(kind) : [];
      if (accepted === undefined) this.#nameRefusedAttribute(kind);
      else this.adopt(this.#matchingReadBack(kind, accepted) ?? []);
    }
  }

  #omissions(says: string, among: readonly OmittedAttribute[] = OMITTABLE_ATTRIBUTES): Fix[] {
    return among
      .filter((name) => !this.profile.omits.includes(name))
      .map((omit) => ({ omit, says: `${says} ${omit}` }));
  }

  #isAccepted(kind: KeyKind, fixes: readonly Fix[], without?: number): boolean {
    const refusal = this.#trials.keys.tryTemplate(this.#with(fixes), kind, without);
    return refusal === undefined || refusal.cause === 'read-back';
  }

  #acceptedTemplate(kind: KeyKind): readonly Fix[] | undefined {
    const { privatePublicKeys = false, typedHmacKeys = false } = this.profile;
    const other: Fix = isSecret(kind.spec)
      ? {
          says: `the token requires HMAC keys of type ${typedHmacKeys ? 'CKK_GENERIC_SECRET' : 'CKK_SHA256_HMAC and the like'}`,
          set: { typedHmacKeys: !typedHmacKeys },
        }
      : {
          says: `the token refuses CKA_PRIVATE=${privatePublicKeys} for public keys`,
          set: { privatePublicKeys: !privatePublicKeys },
        };
    const omissions = this.#omissions('the token refuses');
    const passes = (fixes: readonly Fix[]): boolean => this.#isAccepted(kind, fixes);
    return fewest(omissions, passes) ?? fewest([...omissions, other], passes);
  }

  /** Never omits a usage flag here: that would hide a key that really has a second purpose. */
  #matchingReadBack(kind: KeyKind, accepted: readonly Fix[]): readonly Fix[] | undefined {
    const passes = (fixes: readonly Fix[]): boolean =>
      this.#trials.keys.tryTemplate(this.#with([...accepted, ...fixes]), kind) === undefined;
    if (passes([])) return accepted;
    const omissions = this.#omissions('the token does not report the required value of').filter(
      ({ omit }) => !USAGE_FLAGS.includes(omit!) && !accepted.some((fix) => fix.omit === omit),
    );
    const usage = { says: 'the token’s usage flags are constants', set: { usageFromMechanisms: true } };
    const more = fewest(omissions, passes) ?? fewest([...omissions, usage], passes);
    return more && [...accepted, ...more];
  }

  #nameRefusedAttribute(kind: KeyKind): void {
    const omissions = this.#omissions('');
    const names = [
      'TOKEN',
      'PRIVATE',
      'LABEL',
      'ID',
      'SENSITIVE',
      'EXTRACTABLE',
      'CLASS',
      'KEY_TYPE',
    ] as const;
    const usages = ['SIGN', 'VERIFY', 'ENCRYPT', 'DECRYPT', 'WRAP', 'UNWRAP'] as const;
    const name = [...names, ...usages].find((one) => this.#isAccepted(kind, omissions, CKA[one]));
    const refused = name === undefined ? 'several attributes' : `CKA_${name}`;
    const says = `the token refuses ${refused} in the template for ${kind.spec.type} keys, and no override helps`;
    this.#trials.tell({ kind: 'unfixable', says });
  }

  async gcm(): Promise<void> {
    const { keys, listed, use, tell } = this.#trials;
    tell({ kind: 'step', step: 'trying the IV conventions of A256GCM' });
    const key = keys.key(this.profile, keyKindOf('A256GCM').spec, 'encrypt');
    if ('why' in key || (await use(this.profile, 'A256GCM', key)) === undefined) return;
    const vendors = [...PROFILES.values()].flatMap(({ gcmMechanism }) => gcmMechanism ?? []);
    for (const gcmMechanism of [undefined, ...new Set(vendors.filter((number) => listed.has(number)))])
      for (const gcmIvBytes of [12, 16])
        for (const gcmIv of ['caller', 'parameter', 'prefix', 'suffix'] as const) {
          const set: ProfileOverrides = {
            gcmIv,
            ...(gcmIvBytes === (this.profile.gcmIvBytes ?? 12) ? {} : { gcmIvBytes }),
            ...(gcmMechanism === undefined ? {} : { gcmMechanism }),
          };
          const fixes = [{ set, says: `AES-GCM works with the IV convention \`${gcmIv}\`` }];
          if ((await use(this.#with(fixes), 'A256GCM', key)) === undefined) return this.adopt(fixes);
        }
  }

  /** Corrects `lacks` and `makes`. A key that cannot be created proves no gap, because an imported one may work. */
  gaps(results: ReadonlyMap<Algorithm, AlgorithmResult>): void {
    const { lacks, makes } = this.profile;
    const where = (holds: (result: AlgorithmResult) => boolean): Algorithm[] =>
      [...results].filter(([, result]) => holds(result)).map(([algorithm]) => algorithm);
    const gained = where(({ why }) => why === undefined).filter((one) => lacks.includes(one));
    // `generic` predicts nothing, and the broker never uses a mechanism that the token does not list.
    const isDelisted = (one: Algorithm): boolean =>
      this.profile.tested !== 'unknown module' && !this.#trials.listed.has(mechanismType(one, this.profile));
    const lost = where(({ why }) => why !== undefined).filter(
      (one) => !lacks.includes(one) && (results.get(one)?.key !== undefined || isDelisted(one)),
    );
    const types = where(isCreatable).map((one) => keyKindOf(one).spec.type);
    const made = [...new Set(types)].filter((type) => !makes.includes(type));
    const set = { lacks: [...lacks.filter((one) => !gained.includes(one)), ...lost] };
    const fixes: (readonly [readonly string[], Fix])[] = [
      [gained, { says: 'the profile excludes algorithms that work', set }],
      [lost, { says: 'the profile allows algorithms that fail', set }],
      [
        made,
        {
          says: 'the token generates more key types than the profile says',
          set: { makes: [...makes, ...made] },
        },
      ],
    ];
    for (const [names, fix] of fixes)
      if (names.length > 0) this.adopt([{ ...fix, says: `${fix.says}: ${names.join(', ')}` }]);
  }

  /** Tests replication for each key type that the profile wraps and that the token can create. */
  async wrapping(creatable: readonly Algorithm[]): Promise<void> {
    const { keys, tell } = this.#trials;
    const { wraps } = this.profile.keyWrap;
    const typeOf = (algorithm: Algorithm) => keyKindOf(algorithm).spec.type;
    const tried = REPLICATED.filter((one) => creatable.includes(one) && wraps.includes(typeOf(one)));
    if (tried[0] === undefined) return;
    tell({ kind: 'step', step: 'trying session keys' });
    const obstacle = keys.sessionKeyProblem(this.profile, keyKindOf(tried[0]));
    const failing: string[] = [];
    let isTransportTested = false;
    for (const algorithm of tried) {
      const why: string | undefined = obstacle ?? (await this.#replicate(algorithm, !isTransportTested));
      tell({ kind: 'wrapping', type: typeOf(algorithm), why });
      if (why === undefined) isTransportTested = true;
      else failing.push(typeOf(algorithm));
    }
    if (failing.length === 0) return;
    const rest = isTransportTested ? wraps.filter((type) => !failing.includes(type)) : [];
    const says = `the token cannot replicate keys of type ${failing.join(', ')}`;
    this.adopt([{ says, set: { keyWrap: { wraps: rest } } }]);
  }

  async #replicate(algorithm: Algorithm, isFirst: boolean): Promise<string | undefined> {
    const { keys, listed, use, tell } = this.#trials;
    const kind = keyKindOf(algorithm);
    const attempt = async (fixes: readonly Fix[], isSent: boolean): Promise<Refusal | undefined> => {
      tell({ kind: 'step', step: `wrapping a key of type ${kind.spec.type}` });
      const key = keys.replica(this.#with(fixes), kind, isSent);
      if ('why' in key) return key;
      const why = await use(this.#with(fixes), algorithm, key);
      return why === undefined ? undefined : { why, cause: 'other' };
    };
    // The transport key is slow to generate and works alike for all key types, so it is tested once.
    const send = async (fixes: readonly Fix[]) => (isFirst ? (await attempt(fixes, true))?.why : undefined);
    const refusal = await attempt([], false);
    if (refusal === undefined) return send([]);
    const { aesKwp: configured, valueLenOnUnwrap } = this.profile.keyWrap;
    // Another mechanism is an option only until one key type has worked with this one.
    const others = isFirst ? [...PROFILES.values()].flatMap(({ keyWrap }) => keyWrap.aesKwp ?? []) : [];
    const candidates = [
      // Never vary a template that was accepted: SoftHSM leaves a partial object behind when it refuses CKA_VALUE_LEN.
      ...(isSecret(kind.spec) && refusal.cause === 'template'
        ? [{ valueLenOnUnwrap: !valueLenOnUnwrap }]
        : []),
      ...[...new Set(others)]
        .filter((one) => one !== configured && listed.has(one))
        .map((aesKwp) => ({ aesKwp })),
    ];
    for (const keyWrap of candidates) {
      const fixes = [
        { says: 'key wrapping works only with other settings than the profile’s', set: { keyWrap } },
      ];
      if ((await attempt(fixes, false)) !== undefined) continue;
      const why = await send(fixes);
      if (why === undefined) this.adopt(fixes);
      return why;
    }
    return refusal.why;
  }
}

/** Returns a minimal subset that passes, or undefined if all candidates together do not. A token may need several. */
function fewest(
  candidates: readonly Fix[],
  passes: (fixes: readonly Fix[]) => boolean,
): readonly Fix[] | undefined {
  if (!passes(candidates)) return undefined;
  return candidates.reduce((kept, candidate) => {
    const rest = kept.filter((fix) => fix !== candidate);
    return passes(rest) ? rest : kept;
  }, candidates);
}
