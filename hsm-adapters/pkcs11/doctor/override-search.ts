/** Searches for the profile overrides with which a token does what the broker needs. */

import { setImmediate } from 'node:timers/promises';
import { type Algorithm, CORE_ALGORITHMS, purposeOf, specFor } from '../../algorithms.ts';
import type { Profile, ProfileOverrides } from '../../profiles/profile.ts';
import { findProfile, PROFILES } from '../../profiles/profiles.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { mechanismType } from '../cryptoki/mechanisms.ts';
import { isSecret } from '../objects/templates.ts';
import type { KeyKind, ProbeKey, ProbeKeys, Refusal } from './probe-keys.ts';
import { type Fix, longest, searchTemplate } from './template-search.ts';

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

interface Trials {
  readonly keys: ProbeKeys;
  /** The mechanisms that the token lists. No other vendor number is ever sent. */
  readonly listed: ReadonlySet<number>;
  /** Returns the reason that the algorithm fails with this key, or undefined if it works. */
  use(profile: Profile, algorithm: Algorithm, key: ProbeKey, message?: Buffer): Promise<string | undefined>;
  tell(finding: DoctorFinding): void;
}

/** Failures that a busy, locked or disconnected device does not produce. */
const UNSUPPORTED =
  /CKR_(MECHANISM_|\w+_NOT_SUPPORTED)|Init: CKR_ARGUMENTS_BAD|does not verify|differ|same IV/;
const MAYBE_TEMPORARY =
  /CKR_(DEVICE_|HOST_|TOKEN_|SESSION_|USER_|GENERAL_ERROR|FUNCTION_(FAILED|CANCELED))|: 0x8|cannot log in/;
/** The longest input that the broker sends. For AES-GCM it includes associated data. */
const MESSAGE_BYTES = [
  ['A256GCM', 1 << 17],
  ['HS256', 1 << 20],
  ['HS384', 1 << 20],
  ['HS512', 1 << 20],
  ['Ed25519', 1 << 20],
  ['ML-DSA-65', 1 << 20],
] as const;
/** The least `max_message_bytes` that the configuration accepts. */
const LEAST_MESSAGE_BYTES = 256;
/** One algorithm for each key type that `keys create` replicates, the most widely supported first. */
const REPLICATED = ['ES256', 'A256GCM', 'HS256', 'RS256', 'Ed25519'] as const;

function unfixableFinding(name: string, { cause, why }: Refusal): string {
  if (cause === 'storage') {
    return `the token creates session keys, but cannot store keys (${why}): check that its storage is writable and has space, and that this user may create keys`;
  }
  const what =
    cause === 'read-back'
      ? `creates ${name} keys, but they fail the read-back`
      : `refuses to create ${name} keys`;
  return `the token ${what} (${why}), and no override helps; \`keys import\` may accept a key from the vendor’s tools`;
}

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
      all = {
        ...all,
        ...set,
        ...(set?.keyWrap && { keyWrap: { ...all.keyWrap, ...set.keyWrap } }),
        ...(set?.templates && { templates: [...(all.templates ?? []), ...set.templates] }),
      };
    return all;
  }

  #with(fixes: readonly Fix[]): Profile {
    return findProfile(this.profile.name, this.#overridesOf(fixes))!;
  }

  /** Returns a finding for each kind of key that no override helps to create. */
  async templates(): Promise<readonly string[]> {
    const { keys, tell } = this.#trials;
    const unfixable = new Map<string, string>();
    for (const kind of CORE_ALGORITHMS.map(keyKindOf)) {
      const { spec, purpose } = kind;
      const curve = spec.type === 'ec' && spec.curve !== 'P-256' ? spec.curve : undefined;
      const name = spec.type === 'rsa' ? `rsa ${purpose}` : (curve ?? spec.type);
      if (unfixable.has(name) || unfixable.has(spec.type)) continue;
      tell({ kind: 'step', step: `trying templates for ${name} keys` });
      const key = await keys.key(this.profile, spec, purpose);
      if (!('why' in key) || key.cause === 'other') continue;
      const found = await searchTemplate(this.profile, kind, key, async (fixes) => {
        // Lets a Stop frame in.
        await setImmediate();
        return keys.tryTemplate(this.#with(fixes), kind);
      });
      if ('why' in found) unfixable.set(name, unfixableFinding(name, found));
      else this.adopt(found);
    }
    return [...unfixable.values()];
  }

  /** One limit applies to every algorithm that sends the whole message, so the lowest wins. */
  async messageLimit(results: ReadonlyMap<Algorithm, AlgorithmResult>): Promise<void> {
    const { use, tell } = this.#trials;
    for (const [algorithm, sent] of MESSAGE_BYTES) {
      const { key, why } = results.get(algorithm)!;
      if (key === undefined || why !== undefined) continue;
      const passes = async (bytes: number): Promise<boolean> => {
        tell({ kind: 'step', step: `trying ${algorithm} with ${bytes} bytes` });
        return (await use(this.profile, algorithm, key, Buffer.alloc(bytes, 1))) === undefined;
      };
      const most = Math.min(sent, this.profile.maxMessageBytes ?? sent);
      if (await passes(most)) continue;
      const maxMessageBytes = await longest(LEAST_MESSAGE_BYTES, most, passes);
      // A real limit is repeatable, and the key works after it.
      if (await passes(maxMessageBytes + 1)) continue;
      if (await passes(maxMessageBytes))
        this.adopt([
          { says: `${algorithm} takes at most ${maxMessageBytes} bytes`, set: { maxMessageBytes } },
        ]);
      else
        tell({ kind: 'unfixable', says: `${algorithm} fails with longer messages, and no override helps` });
    }
  }

  async gcm(): Promise<void> {
    const { keys, listed, use, tell } = this.#trials;
    tell({ kind: 'step', step: 'trying the IV conventions of A256GCM' });
    const key = await keys.key(this.profile, keyKindOf('A256GCM').spec, 'encrypt');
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
    const failing = where(({ why }) => why !== undefined).filter((one) => !lacks.includes(one));
    const isAlive = where(({ why }) => why === undefined).length > 0;
    const hasKey = (one: Algorithm): boolean => results.get(one)?.key !== undefined;
    const lost = failing.filter(
      (one) => isDelisted(one) || (isAlive && hasKey(one) && UNSUPPORTED.test(results.get(one)?.why ?? '')),
    );
    this.#undecided(failing.filter((one) => hasKey(one) && !lost.includes(one)));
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

  #undecided(failed: readonly string[]): void {
    const says = `${failed.join(', ')} failed, but the error does not show a lack of support: check the device’s state and the user’s permissions`;
    if (failed.length > 0) this.#trials.tell({ kind: 'unfixable', says });
  }

  /** Tests replication for each key type that the profile wraps and that the token can create. */
  async wrapping(creatable: readonly Algorithm[]): Promise<void> {
    const { keys, tell } = this.#trials;
    const { wraps } = this.profile.keyWrap;
    const typeOf = (algorithm: Algorithm) => keyKindOf(algorithm).spec.type;
    const tried = REPLICATED.filter((one) => creatable.includes(one) && wraps.includes(typeOf(one)));
    if (tried[0] === undefined) return;
    tell({ kind: 'step', step: 'trying session keys' });
    const obstacle = await keys.sessionKeyProblem(this.profile, keyKindOf(tried[0]));
    const failing: string[] = [];
    const undecided: string[] = [];
    let isTransportTested = false;
    for (const algorithm of tried) {
      const why: string | undefined = obstacle ?? (await this.#replicate(algorithm, !isTransportTested));
      tell({ kind: 'wrapping', type: typeOf(algorithm), why });
      if (why === undefined) isTransportTested = true;
      else (MAYBE_TEMPORARY.test(why) ? undecided : failing).push(typeOf(algorithm));
    }
    this.#undecided(undecided.map((type) => `${type} replication`));
    if (failing.length === 0) return;
    const rest =
      isTransportTested || undecided.length > 0 ? wraps.filter((type) => !failing.includes(type)) : [];
    const says = `the token cannot replicate keys of type ${failing.join(', ')}`;
    this.adopt([{ says, set: { keyWrap: { wraps: rest } } }]);
  }

  async #replicate(algorithm: Algorithm, isFirst: boolean): Promise<string | undefined> {
    const { keys, listed, use, tell } = this.#trials;
    const kind = keyKindOf(algorithm);
    const attempt = async (fixes: readonly Fix[], isSent: boolean): Promise<Refusal | undefined> => {
      tell({ kind: 'step', step: `wrapping a key of type ${kind.spec.type}` });
      const key = await keys.replica(this.#with(fixes), kind, isSent);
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
      ...(isSecret(kind.spec) && refusal.cause === 'read-back' ? [{ hidesUnwrappedLength: true }] : []),
      ...[...new Set(others)]
        .filter((one) => one !== configured && listed.has(one))
        .flatMap((aesKwp) => [{ aesKwp }, { aesKwp, hidesUnwrappedLength: true }]),
    ];
    let reason = refusal.why;
    for (const keyWrap of candidates) {
      const fixes = [
        { says: 'key wrapping works only with other settings than the profile’s', set: { keyWrap } },
      ];
      const failed = await attempt(fixes, false);
      if (failed !== undefined && MAYBE_TEMPORARY.test(failed.why)) reason = failed.why;
      if (failed !== undefined) continue;
      const why = await send(fixes);
      if (why === undefined) this.adopt(fixes);
      return why;
    }
    return reason;
  }
}
