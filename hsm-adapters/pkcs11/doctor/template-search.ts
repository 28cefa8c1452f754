/** Searches for the overrides with which a token creates one kind of key. */

import {
  OMITTABLE_ATTRIBUTES,
  type OmittedAttribute,
  type Profile,
  type ProfileOverrides,
  type TemplateChange,
} from '../../profiles/profile.ts';
import { ecParams } from '../objects/public-key.ts';
import { isSecret } from '../objects/templates.ts';
import { type KeyKind, type Refusal, UNIQUE_LABEL_BYTES } from './probe-keys.ts';

/** One candidate correction. `says` describes the token's behaviour that makes it necessary. */
export interface Fix {
  readonly says: string;
  readonly omit?: OmittedAttribute;
  readonly set?: ProfileOverrides;
}
type Fixes = readonly Fix[];

const USAGE_FLAGS: readonly OmittedAttribute[] = ['CKA_DERIVE', 'CKA_SIGN_RECOVER', 'CKA_VERIFY_RECOVER'];
const shortLabels = (maxLabelBytes: number): Fix => ({
  says: `the token stores labels of at most ${maxLabelBytes} bytes`,
  set: { maxLabelBytes },
});
const SHORT_LABELS = shortLabels(UNIQUE_LABEL_BYTES);
const NAMES: Fixes = [
  { says: 'the token needs a CKA_ID of letters and digits', set: { idFormat: 'alphanumeric' } },
  { says: 'the token needs labels of letters and digits', set: { labelFormat: 'alphanumeric' } },
  SHORT_LABELS,
];
const ID_LENGTHS = [20, 32, 8, 4, 2, 1].map((idBytes) => [
  { says: `the token needs another length of CKA_ID, such as ${idBytes} bytes`, set: { idBytes } },
]);
const CROSSED = { says: 'the token has one flag for CKA_SIGN and CKA_ENCRYPT', set: { crossedUsages: true } };
const CONSTANT = { says: 'the token’s usage flags are constants', set: { usageFromMechanisms: true } };

/** First gets the template accepted, then the key read back. Returns the fixes, or the refusal that none overcame. */
export async function searchTemplate(
  profile: Profile,
  kind: KeyKind,
  first: Refusal,
  create: (fixes: Fixes) => Promise<Refusal | undefined>,
): Promise<Fixes | Refusal> {
  // No template changes how the module encodes a public key.
  if (first.why.includes('CKA_EC_POINT is not')) return first;
  const omissions = (says: string): Fixes =>
    OMITTABLE_ATTRIBUTES.filter((name) => !profile.omits.includes(name)).map((omit) => ({
      omit,
      says: `${says} ${omit}`,
    }));
  const accepted =
    first.cause === 'read-back'
      ? []
      : await fewest(
          variations(profile, kind).map((more) => [...omissions('the token refuses'), ...more, ...NAMES]),
          async (fixes) => ((await create(fixes))?.cause ?? 'read-back') === 'read-back',
        );
  if (accepted === undefined) return first;
  const mismatch = await create(accepted);
  let found = accepted;
  if (mismatch !== undefined) {
    // Never omit a usage flag here: that would hide a key that really has a second purpose.
    const unreported = omissions('the token does not report the required value of').filter(
      ({ omit }) => !USAGE_FLAGS.includes(omit!) && !accepted.some((fix) => fix.omit === omit),
    );
    const names = [
      [],
      ...(mismatch.why.includes('CKA_ID') ? ID_LENGTHS : []),
      ...(mismatch.why.includes('CKA_LABEL') ? [[leaveOut('LABEL', {})]] : []),
    ];
    // An attribute that `templates` leaves out is still read back. One module makes a wrap key if CKA_UNWRAP is present.
    const more = await fewest(
      names.flatMap((name) =>
        [[], [CROSSED], [CONSTANT], unusedFlags(kind).flatMap(withoutIn(kind))].map((usage) => [
          ...unreported,
          ...usage,
          ...name,
          ...NAMES,
        ]),
      ),
      async (fixes) => (await create([...accepted, ...fixes])) === undefined,
    );
    if (more === undefined) return unfixableCause(first, accepted, mismatch);
    found = [...accepted, ...more];
  }
  if (!found.includes(SHORT_LABELS)) return found;
  const upTo = (bytes: number) => [...found.filter((fix) => fix !== SHORT_LABELS), shortLabels(bytes)];
  return upTo(
    await longest(UNIQUE_LABEL_BYTES, 255, async (bytes) => (await create(upTo(bytes))) === undefined),
  );
}

/** Without CKA_TOKEN, the search itself has asked for a session key. That mismatch is no fault of the token. */
function unfixableCause(first: Refusal, accepted: Fixes, mismatch: Refusal): Refusal {
  const omitted = accepted.flatMap(({ set }) => set?.templates ?? []);
  if (!omitted.some(({ attribute }) => attribute === 'CKA_TOKEN')) return mismatch;
  return { why: first.why, cause: 'storage' };
}

function leaveOut(name: string, where: Pick<TemplateChange, 'object' | 'keys' | 'purpose'>): Fix {
  return {
    says: `the token does not take CKA_${name} for ${[where.object, where.keys, where.purpose, 'keys'].filter(Boolean).join(' ')}`,
    set: { templates: [{ attribute: `CKA_${name}`, value: 'omit', ...where }] },
  };
}

function unusedFlags({ purpose }: KeyKind): string[] {
  return ['WRAP', 'UNWRAP', ...(purpose === 'encrypt' ? ['SIGN', 'VERIFY'] : ['ENCRYPT', 'DECRYPT'])];
}

function withoutIn({ spec, purpose }: KeyKind): (name: string) => Fixes {
  const where = { keys: [spec.type], ...(spec.type === 'rsa' && { purpose }) };
  const objects = isSecret(spec) ? (['secret'] as const) : (['private', 'public'] as const);
  return (name) => objects.map((object) => leaveOut(name, { ...where, object }));
}

/** Returns the changes that may exclude each other, the most common first. */
function variations(
  { privatePublicKeys = false, typedHmacKeys = false }: Profile,
  { spec, purpose }: KeyKind,
): Fixes[] {
  const other: Fix = isSecret(spec)
    ? {
        says: `the token requires HMAC keys of type ${typedHmacKeys ? 'CKK_GENERIC_SECRET' : 'CKK_SHA256_HMAC and the like'}`,
        set: { typedHmacKeys: !typedHmacKeys },
      }
    : {
        says: `the token refuses CKA_PRIVATE=${privatePublicKeys} for public keys`,
        set: { privatePublicKeys: !privatePublicKeys },
      };
  const [without, unused] = [withoutIn({ spec, purpose }), unusedFlags({ spec, purpose })];
  const defaulted = [...unused, 'SENSITIVE', 'EXTRACTABLE', 'PRIVATE', 'PUBLIC_EXPONENT'];
  const all = new Set([
    ...defaulted,
    'CLASS',
    'KEY_TYPE',
    'LABEL',
    'TOKEN',
    'VALUE_LEN',
    'SIGN',
    'VERIFY',
    'ENCRYPT',
    'DECRYPT',
  ]);
  const changes = [
    [],
    [CROSSED],
    ...ID_LENGTHS,
    ...[...all].map(without),
    ...[unused, defaulted, [...all]].map((names) => names.flatMap(without)),
  ];
  if (spec.type === 'ec' || spec.type === 'ed25519') {
    const keys = [spec.type === 'ec' ? spec.curve : spec.type];
    const value = `hex:${ecParams(spec).toString('hex')}`;
    const templates = [{ attribute: 'CKA_EC_PARAMS', value, object: 'private', keys } as const];
    changes.push([{ says: `the token needs CKA_EC_PARAMS for private ${keys} keys`, set: { templates } }]);
  }
  return changes.flatMap((change) => [change, [...change, other]]);
}

/** Returns a minimal subset of the first set that passes. A fix stays only if the trial fails twice without it. */
async function fewest(
  sets: readonly Fixes[],
  passes: (fixes: Fixes) => Promise<boolean>,
): Promise<Fixes | undefined> {
  for (const set of sets) {
    if (!(await passes(set))) continue;
    let kept = set;
    // Whole groups go first, because a device may take a minute for each RSA key.
    for (const group of [set.filter(({ omit }) => omit), NAMES, ...set.map((fix) => [fix])]) {
      const rest = kept.filter((fix) => !group.includes(fix));
      if (rest.length === kept.length) continue;
      if ((await passes(rest)) || (await passes(rest))) kept = rest;
    }
    return kept;
  }
  return undefined;
}

/** Bisects between a length that passes and one that fails. */
export async function longest(
  good: number,
  bad: number,
  passes: (bytes: number) => Promise<boolean>,
): Promise<number> {
  if (bad - good <= 1) return good;
  const middle = (good + bad) >> 1;
  const isGood = (await passes(middle)) || (await passes(middle));
  return isGood ? longest(middle, bad, passes) : longest(good, middle, passes);
}
