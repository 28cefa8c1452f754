/** Builds the attribute templates for generating, unwrapping and creating keys. */

import type { NewObject } from '../../adapter.ts';
import type { KeyPurpose, KeySpec } from '../../algorithms.ts';
import type { OmittedAttribute, Profile, TemplateChange } from '../../profiles/profile.ts';
import { attributeType, safeValue } from '../../profiles/template-changes.ts';
import { CKA, CKK, CKM, CKO, CKP_ML_DSA } from '../cryptoki/constants.ts';
import { type Attribute, type Mechanism, mechanism } from '../cryptoki/cryptoki.ts';
import { ED25519_PARAMS, ecParams, type PublicMaterial } from './public-key.ts';

/**
 * Templates set every flag, because defaults are unsafe: SoftHSM's keys are non-sensitive with all usages. A private
 * key gets the signing flag, its public key object the verifying flag, and a secret key both flags of its pair.
 */

export type Lifetime =
  /** A non-extractable token object. */
  | 'permanent'
  /** An extractable session object, used during replication. */
  | 'travelling'
  /** A non-extractable session object, used to test a module. */
  | 'temporary';

function flags(values: Readonly<Record<number, boolean>>, profile: Profile): Attribute[] {
  return Object.entries(values)
    .map(([type, value]) => ({ type: Number(type), value }))
    .filter(({ type }) => !isOmitted(profile, type));
}

const OMITTABLE: Readonly<Record<OmittedAttribute, number>> = {
  CKA_COPYABLE: CKA.COPYABLE,
  CKA_MODIFIABLE: CKA.MODIFIABLE,
  CKA_WRAP_WITH_TRUSTED: CKA.WRAP_WITH_TRUSTED,
  CKA_SIGN_RECOVER: CKA.SIGN_RECOVER,
  CKA_VERIFY_RECOVER: CKA.VERIFY_RECOVER,
  CKA_DERIVE: CKA.DERIVE,
  CKA_ALWAYS_AUTHENTICATE: CKA.ALWAYS_AUTHENTICATE,
  CKA_LOCAL: CKA.LOCAL,
  CKA_NEVER_EXTRACTABLE: CKA.NEVER_EXTRACTABLE,
  CKA_ALWAYS_SENSITIVE: CKA.ALWAYS_SENSITIVE,
};

/** True if the module does not support or store the attribute, so that its value is meaningless. */
export function isOmitted(profile: Profile, attribute: number): boolean {
  return profile.omits.some((name) => OMITTABLE[name] === attribute);
}

function identity(object: Pick<NewObject, 'ckaId' | 'label'>): Attribute[] {
  return [
    { type: CKA.ID, value: Buffer.from(object.ckaId, 'hex') },
    { type: CKA.LABEL, value: object.label },
  ];
}

/** These must end the template, in this order: SoftHSM's unwrap rejects any attribute after CKA_MODIFIABLE=false. */
function immutableFlags(profile: Profile): Attribute[] {
  return [
    { type: CKA.COPYABLE, value: false },
    { type: CKA.MODIFIABLE, value: false },
  ].filter(({ type }) => !isOmitted(profile, type));
}

const STRENGTH: readonly number[] = [CKA.VALUE_LEN, CKA.MODULUS_BITS, CKA.PUBLIC_EXPONENT];

/** Applies the profile's `templates`. Only permanent keys are read back, so the others keep their flags and strength. */
function changed(
  template: readonly Attribute[],
  object: TemplateChange['object'],
  { spec, purpose }: Pick<NewObject, 'spec'> & Partial<NewObject>,
  permanent: boolean,
  profile: Profile,
): Attribute[] {
  let result = [...template];
  for (const change of profile.templates ?? []) {
    const isSelected =
      (change.object ?? object) === object &&
      (change.purpose ?? purpose) === purpose &&
      (change.keys?.some((one) => one === spec.type || (spec.type === 'ec' && one === spec.curve)) ?? true);
    const [type, { value }] = [attributeType(change), change];
    const isProtective =
      safeValue(change) !== undefined || (purpose === undefined && STRENGTH.includes(type));
    if (!isSelected || (!permanent && isProtective)) continue;
    result = result.filter((one) => one.type !== type);
    if (value === 'omit') continue;
    const at = type === CKA.MODIFIABLE ? result.length : 0;
    result.splice(at, 0, {
      type,
      value: typeof value === 'string' ? Buffer.from(value.slice('hex:'.length), 'hex') : value,
    });
  }
  return result;
}

export function keyType(spec: KeySpec): number {
  switch (spec.type) {
    case 'ec':
      return CKK.EC;
    case 'ed25519':
      return CKK.EC_EDWARDS;
    case 'ml-dsa':
      return CKK.ML_DSA;
    case 'rsa':
      return CKK.RSA;
    case 'aes':
      return CKK.AES;
    case 'hmac':
      return CKK.GENERIC_SECRET;
    default:
      return spec satisfies never;
  }
}

export function fitsPurpose(spec: KeySpec, purpose: KeyPurpose): boolean {
  switch (spec.type) {
    case 'ec':
    case 'ed25519':
    case 'ml-dsa':
      return purpose === 'sign';
    case 'rsa':
      return purpose === 'sign' || purpose === 'encrypt';
    case 'aes':
      return purpose === 'encrypt';
    case 'hmac':
      return purpose === 'mac';
    default:
      return spec satisfies never;
  }
}

export function isSecret(spec: KeySpec): boolean {
  return spec.type === 'aes' || spec.type === 'hmac';
}

/**
 * CKA_WRAP_WITH_TRUSTED is never sent: it defaults to false, and YubiHSM 2 rejects it. Usage flags are sent even where
 * the standard has a default, because modules deviate from it.
 */
export function privateTemplate(object: NewObject, lifetime: Lifetime, profile: Profile): Attribute[] {
  const permanent = lifetime === 'permanent';
  const template = [
    { type: CKA.CLASS, value: CKO.PRIVATE_KEY },
    { type: CKA.KEY_TYPE, value: keyType(object.spec) },
    ...identity(object),
    ...flags(
      {
        [CKA.TOKEN]: permanent,
        [CKA.PRIVATE]: true,
        [CKA.SENSITIVE]: true,
        [CKA.EXTRACTABLE]: lifetime === 'travelling',
        [CKA.SIGN]: object.purpose === 'sign',
        [CKA.SIGN_RECOVER]: false,
        [CKA.DECRYPT]: object.purpose === 'encrypt',
        [CKA.UNWRAP]: false,
        [CKA.DERIVE]: false,
      },
      profile,
    ),
    ...immutableFlags(profile),
  ];
  return changed(template, 'private', object, permanent, profile);
}

function publicFlags(object: NewObject, permanent: boolean, profile: Profile): Attribute[] {
  return [
    { type: CKA.CLASS, value: CKO.PUBLIC_KEY },
    { type: CKA.KEY_TYPE, value: keyType(object.spec) },
    ...identity(object),
    ...flags(
      {
        [CKA.TOKEN]: permanent,
        [CKA.PRIVATE]: profile.privatePublicKeys === true,
        ...(profile.crossedUsages
          ? {}
          : {
              [CKA.VERIFY]: object.purpose === 'sign',
              [CKA.ENCRYPT]: object.purpose === 'encrypt',
            }),
        [CKA.VERIFY_RECOVER]: false,
        [CKA.WRAP]: false,
        [CKA.DERIVE]: false,
      },
      profile,
    ),
  ];
}

const EXPONENT_65537 = Buffer.from([1, 0, 1]);

export function publicTemplate(object: NewObject, lifetime: Lifetime, profile: Profile): Attribute[] {
  const template = publicFlags(object, lifetime === 'permanent', profile);
  const { spec } = object;
  if (spec.type === 'rsa') {
    template.push(
      { type: CKA.MODULUS_BITS, value: spec.modulusBits },
      { type: CKA.PUBLIC_EXPONENT, value: EXPONENT_65537 },
    );
  } else if (spec.type === 'ec' || spec.type === 'ed25519') {
    template.push({ type: CKA.EC_PARAMS, value: ecParams(spec) });
  } else if (spec.type === 'ml-dsa') {
    template.push({ type: CKA.PARAMETER_SET, value: CKP_ML_DSA[spec.set] });
  }
  return changed(
    [...template, ...immutableFlags(profile)],
    'public',
    object,
    lifetime === 'permanent',
    profile,
  );
}

/** For C_CreateObject, because unwrapping a private key creates no public key object. */
export function publicObjectTemplate(
  object: NewObject,
  material: PublicMaterial,
  profile: Profile,
): Attribute[] {
  const template = publicFlags(object, true, profile);
  const { spec } = object;
  if (material.type === 'rsa') {
    template.push(
      { type: CKA.MODULUS, value: material.modulus },
      { type: CKA.PUBLIC_EXPONENT, value: material.exponent },
    );
  } else if (spec.type === 'ec' || spec.type === 'ed25519') {
    template.push(
      { type: CKA.EC_PARAMS, value: ecParams(spec) },
      { type: CKA.EC_POINT, value: material.point },
    );
  }
  return changed([...template, ...immutableFlags(profile)], 'public', object, true, profile);
}

export const TYPED_HMAC: Readonly<Record<number, number>> = {
  32: CKK.SHA256_HMAC,
  48: CKK.SHA384_HMAC,
  64: CKK.SHA512_HMAC,
};

export function secretTemplate(
  object: NewObject,
  lifetime: Lifetime,
  profile: Profile,
  origin: 'generated' | 'unwrapped',
): Attribute[] {
  const permanent = lifetime === 'permanent';
  const encrypts = object.purpose === 'encrypt';
  const { spec } = object;
  const isTyped = spec.type === 'hmac' && profile.typedHmacKeys === true;
  const template: Attribute[] = [
    { type: CKA.CLASS, value: CKO.SECRET_KEY },
    { type: CKA.KEY_TYPE, value: isTyped ? TYPED_HMAC[spec.bytes]! : keyType(spec) },
    ...identity(object),
    ...flags(
      {
        [CKA.TOKEN]: permanent,
        [CKA.PRIVATE]: true,
        [CKA.SENSITIVE]: true,
        [CKA.EXTRACTABLE]: lifetime === 'travelling',
        [CKA.ENCRYPT]: encrypts,
        [CKA.DECRYPT]: encrypts,
        [CKA.SIGN]: !encrypts,
        [CKA.VERIFY]: !encrypts,
        [CKA.WRAP]: false,
        [CKA.UNWRAP]: false,
        [CKA.DERIVE]: false,
      },
      profile,
    ),
  ];
  // SoftHSM rejects CKA_VALUE_LEN in an unwrap template (CKR_ATTRIBUTE_READ_ONLY). The length is read back instead.
  if (
    (origin === 'generated' || profile.keyWrap.valueLenOnUnwrap) &&
    (spec.type === 'aes' || spec.type === 'hmac')
  ) {
    template.push({ type: CKA.VALUE_LEN, value: spec.bytes });
  }
  return changed([...template, ...immutableFlags(profile)], 'secret', object, permanent, profile);
}

/**
 * Returns equivalent generation templates to try if the module refuses the first. Ed25519's curve has three names, and a
 * typed HMAC key's length may follow from its type. The result is read back either way.
 */
export function vendorVariants(
  spec: KeySpec,
  template: readonly Attribute[],
  profile: Profile,
): Attribute[][] {
  const standard = template.findIndex(({ value }) => value === ED25519_PARAMS[0]);
  if (standard >= 0)
    return ED25519_PARAMS.slice(1).map((value) => template.with(standard, { type: CKA.EC_PARAMS, value }));
  if (spec.type !== 'hmac' || profile.typedHmacKeys !== true) return [];
  return [template.filter(({ type }) => type !== CKA.VALUE_LEN)];
}

const KEY_GENERATION = {
  ec: mechanism(CKM.EC_KEY_PAIR_GEN),
  ed25519: mechanism(CKM.EC_EDWARDS_KEY_PAIR_GEN),
  'ml-dsa': mechanism(CKM.ML_DSA_KEY_PAIR_GEN),
  rsa: mechanism(CKM.RSA_PKCS_KEY_PAIR_GEN),
  aes: mechanism(CKM.AES_KEY_GEN),
  hmac: mechanism(CKM.GENERIC_SECRET_KEY_GEN),
} as const satisfies Record<KeySpec['type'], Mechanism>;

export function generationMechanism(spec: KeySpec): Mechanism {
  return KEY_GENERATION[spec.type];
}

/** A one-time AES-256 key encryption key for one destination. The `wrapping` KEK is extractable, to be wrapped itself. */
export function kekTemplate(role: 'wrapping' | 'unwrapping' | 'local', profile: Profile): Attribute[] {
  const template = [
    { type: CKA.CLASS, value: CKO.SECRET_KEY },
    { type: CKA.KEY_TYPE, value: CKK.AES },
    ...flags(
      {
        [CKA.TOKEN]: false,
        [CKA.PRIVATE]: true,
        [CKA.SENSITIVE]: true,
        [CKA.EXTRACTABLE]: role === 'wrapping',
        [CKA.ENCRYPT]: false,
        [CKA.DECRYPT]: false,
        [CKA.SIGN]: false,
        [CKA.VERIFY]: false,
        [CKA.WRAP]: role !== 'unwrapping',
        [CKA.UNWRAP]: role !== 'wrapping',
        [CKA.DERIVE]: false,
      },
      profile,
    ),
    ...(role === 'unwrapping' ? [] : [{ type: CKA.VALUE_LEN, value: 32 }]),
  ];
  return changed(template, 'secret', { spec: { type: 'aes', bytes: 32 } }, false, profile);
}

/** The transport public key can only wrap, both where it is generated and where it is imported. */
function transportPublicFlags(profile: Profile): Attribute[] {
  return flags(
    {
      [CKA.TOKEN]: false,
      [CKA.PRIVATE]: profile.privatePublicKeys === true,
      [CKA.ENCRYPT]: false,
      [CKA.VERIFY]: false,
      [CKA.VERIFY_RECOVER]: false,
      [CKA.WRAP]: true,
      [CKA.DERIVE]: false,
    },
    profile,
  );
}

/** The destination's RSA transport key pair: session objects that can only wrap and unwrap the KEK. */
export function transportTemplates(
  modulusBits: number,
  profile: Profile,
): { publicKey: Attribute[]; privateKey: Attribute[] } {
  const { publicKey, privateKey } = {
    publicKey: [
      { type: CKA.CLASS, value: CKO.PUBLIC_KEY },
      { type: CKA.MODULUS_BITS, value: modulusBits },
      { type: CKA.PUBLIC_EXPONENT, value: EXPONENT_65537 },
      ...transportPublicFlags(profile),
    ],
    privateKey: [
      { type: CKA.CLASS, value: CKO.PRIVATE_KEY },
      ...flags(
        {
          [CKA.TOKEN]: false,
          [CKA.PRIVATE]: true,
          [CKA.SENSITIVE]: true,
          [CKA.EXTRACTABLE]: false,
          [CKA.SIGN]: false,
          [CKA.SIGN_RECOVER]: false,
          [CKA.DECRYPT]: false,
          [CKA.UNWRAP]: true,
          [CKA.DERIVE]: false,
        },
        profile,
      ),
    ],
  };
  const key = { spec: { type: 'rsa', modulusBits } } as const;
  return {
    publicKey: changed(publicKey, 'public', key, false, profile),
    privateKey: changed(privateKey, 'private', key, false, profile),
  };
}

export function transportPublicTemplate(modulus: Buffer, exponent: Buffer, profile: Profile): Attribute[] {
  const template = [
    { type: CKA.CLASS, value: CKO.PUBLIC_KEY },
    { type: CKA.KEY_TYPE, value: CKK.RSA },
    { type: CKA.MODULUS, value: modulus },
    { type: CKA.PUBLIC_EXPONENT, value: exponent },
    ...transportPublicFlags(profile),
  ];
  return changed(
    template,
    'public',
    { spec: { type: 'rsa', modulusBits: 8 * modulus.length } },
    false,
    profile,
  );
}

/** The attribute that permits each usage of a key. */
export const USAGE_FLAGS: readonly (readonly [usage: string, type: number])[] = [
  ['sign', CKA.SIGN],
  ['verify', CKA.VERIFY],
  ['encrypt', CKA.ENCRYPT],
  ['decrypt', CKA.DECRYPT],
  ['wrap', CKA.WRAP],
  ['unwrap', CKA.UNWRAP],
  ['derive', CKA.DERIVE],
  ['sign-recover', CKA.SIGN_RECOVER],
  ['verify-recover', CKA.VERIFY_RECOVER],
];
