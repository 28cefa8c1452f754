/** Finds key objects on a token by CKA_ID or label and reads their attributes. */

import { AdapterError, type ObjectAttributes, type ObjectQuery } from '../../adapter.ts';
import type { KeySpec } from '../../algorithms.ts';
import type { Profile } from '../../profiles/profile.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA, CKK, CKO } from '../cryptoki/constants.ts';
import type { Attribute, ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';
import { filterInTurn, mapInTurn } from '../cryptoki/turns.ts';
import { permittedBy, readAllowedMechanisms, usagesWithin } from './allowed-mechanisms.ts';
import {
  type FoundPublicKey,
  findPublicKey,
  findWithSameId,
  isEncodingError,
  publicObjects,
  unusable,
} from './find-public-key.ts';
import { keyTypeName, readNumber, type TypedHmac, typedHmac } from './key-types.ts';
import { isPlainId, labelOf } from './labels.ts';
import { curveOf, isEd25519Params, mlDsaSet, rsaSpki, withoutLeadingZeros } from './public-key.ts';
import { isOmitted, TYPED_HMAC, USAGE_FLAGS } from './templates.ts';

/** Every value that this file returns is the token's own claim and is unverified. */

const MAX_CANDIDATES = 16;
const MAX_LABEL_BYTES = 255;
/** Fits a Cloud KMS resource name. In hex it must not exceed `MAX_TEXT` in supervisor/worker-messages.ts. */
const MAX_ID_BYTES = 256;

function queryTemplate(query: ObjectQuery): Attribute[] {
  const cls = query.kind === 'private' ? CKO.PRIVATE_KEY : CKO.SECRET_KEY;
  const template: Attribute[] = [
    { type: CKA.CLASS, value: cls },
    { type: CKA.TOKEN, value: true },
  ];
  if (query.ckaId !== undefined && query.label === undefined) {
    if (query.ckaId.length > 2 * MAX_ID_BYTES || !/^(?:[0-9a-f]{2})+$/i.test(query.ckaId))
      throw invalid(`CKA_ID must be 1 to ${MAX_ID_BYTES} bytes of hex`);
    template.push({ type: CKA.ID, value: Buffer.from(query.ckaId, 'hex') });
  } else if (query.label !== undefined && query.ckaId === undefined) {
    const bytes = Buffer.byteLength(query.label);
    if (bytes === 0 || bytes > MAX_LABEL_BYTES) throw invalid('a label must have 1 to 255 bytes');
    template.push({ type: CKA.LABEL, value: query.label });
  } else throw invalid('select an object by either CKA_ID or label');
  return template;
}

function invalid(message: string): AdapterError {
  return new AdapterError('REQUEST_INVALID', message, { performed: 'no' });
}

export async function findObjects(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  query: ObjectQuery,
): Promise<ObjectHandle[]> {
  return await cryptoki.findObjects(session, queryTemplate(query), MAX_CANDIDATES);
}

/** Like `findObjects`, but a label also matches the keys to which `labelOf` gives it. */
async function findNamed(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  query: ObjectQuery,
  { idIsDefaultLabel, maxLabelBytes = MAX_LABEL_BYTES }: Profile,
): Promise<ObjectHandle[]> {
  const { label, kind } = query;
  if (idIsDefaultLabel !== true || label === undefined) return await findObjects(cryptoki, session, query);
  const fits = Buffer.byteLength(label) <= maxLabelBytes;
  const found = fits ? await findObjects(cryptoki, session, query) : [];
  if (!isPlainId(label)) return found;
  const ckaId = Buffer.from(label).toString('hex');
  for (const handle of await findObjects(cryptoki, session, { ckaId, kind })) {
    if (found.some((one) => one.equals(handle))) continue;
    const stored = (await cryptoki.attribute(session, handle, CKA.LABEL))?.toString('utf8') ?? '';
    if (stored === '' || stored === label) found.push(handle);
  }
  return found;
}

/** Throws KEY_MISSING_ON_TOKEN if no object matches, or KEY_UNUSABLE with the candidates if several do. */
export async function findOne(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  query: ObjectQuery,
  profile: Profile,
): Promise<ObjectHandle> {
  const [first, ...others] = await findNamed(cryptoki, session, query, profile);
  const asked = query.ckaId === undefined ? `label "${query.label}"` : `CKA_ID ${query.ckaId}`;
  if (first === undefined) {
    const kind = query.kind === 'private' ? 'secret' : 'private';
    const isOther = (await findNamed(cryptoki, session, { ...query, kind }, profile)).length > 0;
    const message = `no ${query.kind} key with ${asked}${isOther ? `, but a ${kind} key: it is for another purpose` : ''}`;
    throw new AdapterError('KEY_MISSING_ON_TOKEN', message, { performed: 'no' });
  }
  if (others.length > 0) {
    const candidates = (
      await mapInTurn([first, ...others], (handle) => describe(cryptoki, session, handle))
    ).join('; ');
    const message = `${1 + others.length} ${query.kind} keys with ${asked}: ${candidates}`;
    throw new AdapterError('KEY_UNUSABLE', message, { performed: 'no' });
  }
  return first;
}

async function describe(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
): Promise<string> {
  const id = (await cryptoki.attribute(session, handle, CKA.ID))?.toString('hex') ?? '';
  const label = (await cryptoki.attribute(session, handle, CKA.LABEL))?.toString('utf8') ?? '';
  return `CKA_ID ${id === '' ? '(none)' : id} label "${label}"`;
}

/** Probes key lengths on modules that hide the length of an unwrapped key. */
export interface HiddenLength {
  /** Returns the largest standard length that the key reaches, if any. `only` is a hash-specific key's algorithm. */
  macKeyBytes(handle: ObjectHandle, only: TypedHmac | undefined): Promise<32 | 48 | 64 | undefined>;
}

/** The usage flags that a class of key does not have, and that a module may therefore fail to read. */
const OTHER_CLASSES: Readonly<Record<ReadOptions['kind'] | 'public', readonly number[]>> = {
  private: [CKA.VERIFY, CKA.ENCRYPT, CKA.WRAP, CKA.VERIFY_RECOVER],
  public: [CKA.SIGN, CKA.DECRYPT, CKA.UNWRAP, CKA.SIGN_RECOVER],
  secret: [CKA.SIGN_RECOVER, CKA.VERIFY_RECOVER],
};

/** With `crossedUsages`, the private CKA_SIGN and CKA_DECRYPT imply their pairs. */
function usageNames(
  { crossedUsages }: Profile,
  own: readonly number[],
  publicFlags: readonly number[],
): readonly string[] {
  return USAGE_FLAGS.filter(([, type]) => {
    if (crossedUsages && (type === CKA.SIGN || type === CKA.VERIFY)) return own.includes(CKA.SIGN);
    if (crossedUsages && (type === CKA.ENCRYPT || type === CKA.DECRYPT)) return own.includes(CKA.DECRYPT);
    return own.includes(type) || publicFlags.includes(type);
  }).map(([name]) => name);
}

const CKA_TRUSTED = 0x86;

/**
 * Returns a public key object's usage flags, and those that a copy of it could not have: only an object that the
 * security officer marked as trusted wraps keys that have CKA_WRAP_WITH_TRUSTED.
 */
export async function readPublicFlags(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  object: ObjectHandle,
): Promise<{ readonly flags: readonly number[]; readonly powerful: readonly number[] }> {
  const isTrue = async (type: number) => (await cryptoki.optionalAttribute(session, object, type))?.[0] === 1;
  const flags = await filterInTurn(USAGES, isTrue);
  const isTrustedWrapper = flags.includes(CKA.WRAP) && (await isTrue(CKA_TRUSTED));
  return { flags, powerful: isTrustedWrapper ? [CKA.WRAP] : [] };
}

interface ReadOptions {
  readonly kind: 'private' | 'secret';
  readonly hiddenLength: HiddenLength | undefined;
  readonly profile: Profile;
  /** Mechanisms that the token lists. */
  readonly listed: ReadonlySet<number>;
  /** DER SubjectPublicKeyInfo, used if the token does not store the public key. */
  readonly givenPublicKey?: Uint8Array | undefined;
  /** The public key objects with the same CKA_ID. If undefined, they are looked up. */
  readonly beside?: readonly ObjectHandle[] | undefined;
}

const USAGES = USAGE_FLAGS.map(([, type]) => type);
const COMMON = [
  CKA.ID,
  CKA.LABEL,
  CKA.KEY_TYPE,
  CKA.SENSITIVE,
  CKA.EXTRACTABLE,
  CKA.NEVER_EXTRACTABLE,
  CKA.ALWAYS_SENSITIVE,
  CKA.LOCAL,
  CKA.MODIFIABLE,
  CKA.COPYABLE,
  CKA.ALWAYS_AUTHENTICATE,
  CKA.ALLOWED_MECHANISMS,
  ...USAGES,
];
/** The attributes that are read together. Any other is read singly when it is needed. */
const TEMPLATES = {
  private: [...COMMON, CKA.EC_PARAMS, CKA.MODULUS, CKA.PUBLIC_EXPONENT],
  secret: [...COMMON, CKA.VALUE_LEN],
  public: [CKA.KEY_TYPE, CKA.EC_PARAMS, CKA.EC_POINT, ...USAGES],
};

export async function readAttributes(
  module: AsyncCryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
  reading: ReadOptions,
): Promise<ObjectAttributes> {
  const { kind, profile, listed } = reading;
  const supported = (types: readonly number[]) => types.filter((type) => !isOmitted(profile, type));
  let cryptoki = await module.withTemplate(session, handle, supported(TEMPLATES[kind]), OTHER_CLASSES[kind]);
  const ckaId = (await cryptoki.attribute(session, handle, CKA.ID)) ?? Buffer.alloc(0);
  if (ckaId.length > MAX_ID_BYTES)
    throw unusable(`its CKA_ID has ${ckaId.length} bytes: give it one of at most ${MAX_ID_BYTES}`);
  const own = (type: number) => cryptoki.optionalAttribute(session, handle, type);
  const keyType = await readKeyType(own, reading);
  const beside =
    kind === 'private'
      ? (reading.beside ?? (await findWithSameId(cryptoki, session, ckaId, CKO.PUBLIC_KEY)))
      : [];
  for (const object of beside)
    cryptoki = await cryptoki.withTemplate(
      session,
      object,
      supported(TEMPLATES.public),
      OTHER_CLASSES.public,
    );
  const publicHandles = await publicObjects(cryptoki, session, ckaId, keyType, beside);
  const isTrue = async (object: ObjectHandle, type: number) =>
    (await cryptoki.optionalAttribute(session, object, type))?.[0] === 1;
  // Fail closed: an unreadable attribute counts as having its unsafe value.
  const unlessFalse = async (type: number) => !isOmitted(profile, type) && (await own(type))?.[0] !== 0;
  const mayBeUsed = async (type: number): Promise<boolean> => {
    const value = await own(type);
    return value === null
      ? !isOmitted(profile, type) && !OTHER_CLASSES[kind].includes(type)
      : value?.[0] === 1;
  };
  const unlessOmitted = async (type: number) => isOmitted(profile, type) || (await isTrue(handle, type));
  const { spec, spki, from } = await readSpec(
    cryptoki,
    session,
    { handle, keyType, ckaId, publicHandles },
    reading,
  );
  const ownFlags = await filterInTurn(USAGES, mayBeUsed);
  const halves = await mapInTurn(publicHandles, (object) => readPublicFlags(cryptoki, session, object));
  const allowed = await readAllowedMechanisms(cryptoki, session, handle);
  const usagesWith = (publicFlags: readonly number[]): readonly string[] => {
    const flagged = usageNames(profile, ownFlags, publicFlags);
    return profile.usageFromMechanisms === true ? usagesWithin(allowed, flagged) : flagged;
  };
  const usages = usagesWith(halves.flatMap(({ flags }) => flags));
  const powers = usagesWith(halves.flatMap(({ powerful }) => powerful));
  const typed = typedHmac(keyType);
  return {
    ckaId: ckaId.toString('hex'),
    label: labelOf((await own(CKA.LABEL))?.toString('utf8') ?? '', ckaId.toString('hex'), profile),
    spec,
    usages,
    publicUsages: usages.filter((usage) => !powers.includes(usage)),
    // No profile or override affects these two.
    sensitive: await isTrue(handle, CKA.SENSITIVE),
    extractable: (await own(CKA.EXTRACTABLE))?.[0] !== 0,
    neverExtractable: await unlessOmitted(CKA.NEVER_EXTRACTABLE),
    alwaysSensitive: await unlessOmitted(CKA.ALWAYS_SENSITIVE),
    local: await unlessOmitted(CKA.LOCAL),
    modifiable: await unlessFalse(CKA.MODIFIABLE),
    copyable: await unlessFalse(CKA.COPYABLE),
    alwaysAuthenticate: await isTrue(handle, CKA.ALWAYS_AUTHENTICATE),
    publicKey: spki,
    publicKeyFrom: from,
    permitted:
      allowed === undefined && typed === undefined
        ? undefined
        : permittedBy(allowed, typed, spec, listed, profile.gcmMechanism),
  };
}

/** YubiHSM's module from 2.7.2 cannot report an HMAC key's type. Its length gives the type, which the self-test confirms. */
async function readKeyType(
  own: (type: number) => Promise<Buffer | undefined | null>,
  { kind, profile }: ReadOptions,
): Promise<number> {
  const value = await own(CKA.KEY_TYPE);
  if (value?.length) return readNumber(value);
  const isTypedMac = kind === 'secret' && profile.typedHmacKeys === true && (await own(CKA.SIGN))?.[0] === 1;
  const length = isTypedMac ? await own(CKA.VALUE_LEN) : undefined;
  const type = length ? TYPED_HMAC[readNumber(length)] : undefined;
  if (type === undefined) throw unusable('CKA_KEY_TYPE cannot be read');
  return type;
}

async function readExisting(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  object: ObjectHandle,
  type: number,
  name: string,
): Promise<Buffer> {
  const value = await cryptoki.attribute(session, object, type);
  if (value === undefined || value.length === 0) throw unusable(`${name} cannot be read`);
  return value;
}

interface KeyObjects {
  readonly handle: ObjectHandle;
  readonly keyType: number;
  readonly ckaId: Buffer;
  readonly publicHandles: readonly ObjectHandle[];
}

async function readSpec(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  { handle, keyType, ckaId, publicHandles }: KeyObjects,
  { hiddenLength, givenPublicKey }: ReadOptions,
): Promise<FoundPublicKey & { readonly spec: KeySpec }> {
  const read = (type: number, name: string): Promise<Buffer> =>
    readExisting(cryptoki, session, handle, type, name);
  const half = (type: 'ec' | 'ed25519' | 'ml-dsa'): Promise<FoundPublicKey> =>
    findPublicKey(cryptoki, session, ckaId, type, publicHandles, givenPublicKey);
  try {
    switch (keyType) {
      case CKK.RSA: {
        // Take the modulus from the private key object, which always has it and is the object that signs.
        const modulus = withoutLeadingZeros(await read(CKA.MODULUS, 'CKA_MODULUS'));
        const exponent = await exponentOf(cryptoki, session, handle, publicHandles);
        const modulusBits = modulus.length * 8 - Math.clz32(modulus[0] ?? 0) + 24;
        return { spec: { type: 'rsa', modulusBits }, spki: rsaSpki(modulus, exponent), from: 'itself' };
      }
      case CKK.EC: {
        const curve = curveOf(await read(CKA.EC_PARAMS, 'CKA_EC_PARAMS'));
        if (curve === undefined) throw unusable('a curve other than P-256, P-384, P-521 and secp256k1');
        return { spec: { type: 'ec', curve }, ...(await half('ec')) };
      }
      case CKK.EC_EDWARDS:
        if (!isEd25519Params(await read(CKA.EC_PARAMS, 'CKA_EC_PARAMS')))
          throw unusable('an Edwards curve other than Ed25519');
        return { spec: { type: 'ed25519' }, ...(await half('ed25519')) };
      case CKK.ML_DSA: {
        const set = mlDsaSet(readNumber(await read(CKA.PARAMETER_SET, 'CKA_PARAMETER_SET')));
        if (set === undefined) throw unusable('a parameter set other than ML-DSA-44, -65 and -87');
        return { spec: { type: 'ml-dsa', set }, ...(await half('ml-dsa')) };
      }
      case CKK.AES: {
        // If the length is hidden, assume 32 bytes, the only AES key size that Lastmile generates or unwraps.
        const bytes =
          readNumber(await read(CKA.VALUE_LEN, 'CKA_VALUE_LEN')) || (hiddenLength === undefined ? 0 : 32);
        if (bytes !== 32) throw unusable(`an AES key of ${bytes} bytes, not 32`);
        return { spec: { type: 'aes', bytes }, ...NO_PUBLIC_KEY };
      }
      case CKK.GENERIC_SECRET:
      case CKK.SHA256_HMAC:
      case CKK.SHA384_HMAC:
      case CKK.SHA512_HMAC: {
        const bytes =
          readNumber(await read(CKA.VALUE_LEN, 'CKA_VALUE_LEN')) ||
          (await hiddenLength?.macKeyBytes(handle, typedHmac(keyType)));
        if (bytes !== 32 && bytes !== 48 && bytes !== 64)
          throw unusable(`a MAC key of ${bytes ?? 'unknown'} bytes, not 32, 48 or 64`);
        return { spec: { type: 'hmac', bytes }, ...NO_PUBLIC_KEY };
      }
      default:
        throw unusable(
          `unsupported ${keyTypeName(keyType)}: the supported types are RSA, EC, EC_EDWARDS, ML_DSA, AES, GENERIC_SECRET, SHA256_HMAC, SHA384_HMAC and SHA512_HMAC`,
        );
    }
  } catch (error) {
    if (isEncodingError(error)) throw unusable(`public key not valid: ${error.message}`);
    throw error;
  }
}

const NO_PUBLIC_KEY: FoundPublicKey = { spki: new Uint8Array(0), from: 'none' };

/** Reads CKA_PUBLIC_EXPONENT, which some tokens expose only on the public key object. */
async function exponentOf(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
  publicHandles: readonly ObjectHandle[],
): Promise<Buffer> {
  for (const half of [handle, ...publicHandles]) {
    const exponent = await cryptoki.optionalAttribute(session, half, CKA.PUBLIC_EXPONENT);
    if (exponent?.length) return exponent;
  }
  throw unusable('CKA_PUBLIC_EXPONENT cannot be read, and no public key object has the same CKA_ID');
}
