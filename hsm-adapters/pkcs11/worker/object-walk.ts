/** Lists a token's keys and certificates in short steps, between which the worker serves other requests. */

import { randomUUID, X509Certificate } from 'node:crypto';
import { AdapterError, type ListedObject, type ObjectPage } from '../../adapter.ts';
import type { KeySpec } from '../../algorithms.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA, CKK, CKM, CKO } from '../cryptoki/constants.ts';
import { CkrError, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { permittedBy, readAllowedMechanisms } from '../objects/allowed-mechanisms.ts';
import { isEncodingError } from '../objects/find-public-key.ts';
import { keyTypeName, readNumber, typedHmac } from '../objects/key-types.ts';
import { curveOf, isEd25519Params, mlDsaSet, withoutLeadingZeros } from '../objects/public-key.ts';

/** A step holds a pool session. It ends after this time, but always reads one object. */
const STEP_MS = 5;
const STEP_OBJECTS = 64;
const MAX_WALKS = 4;
const LOST = /^CKR_(SESSION_|TOKEN_|DEVICE_REMOVED)/;

const CKA_TRUSTED = 0x86;
const FLAGS = {
  sign: CKA.SIGN,
  verify: CKA.VERIFY,
  encrypt: CKA.ENCRYPT,
  decrypt: CKA.DECRYPT,
  wrap: CKA.WRAP,
  unwrap: CKA.UNWRAP,
  derive: CKA.DERIVE,
  'sign-recover': CKA.SIGN_RECOVER,
  'verify-recover': CKA.VERIFY_RECOVER,
  sensitive: CKA.SENSITIVE,
  extractable: CKA.EXTRACTABLE,
  'always-sensitive': CKA.ALWAYS_SENSITIVE,
  'never-extractable': CKA.NEVER_EXTRACTABLE,
  local: CKA.LOCAL,
  modifiable: CKA.MODIFIABLE,
  copyable: CKA.COPYABLE,
  'always-auth': CKA.ALWAYS_AUTHENTICATE,
  trusted: CKA_TRUSTED,
};
const PROTECTION = [
  'sensitive',
  'extractable',
  'always-sensitive',
  'never-extractable',
  'local',
  'modifiable',
  'copyable',
] as const;
const CLASSES = (
  [
    [
      'private-key',
      CKO.PRIVATE_KEY,
      ['sign', 'decrypt', 'unwrap', 'derive', 'sign-recover', ...PROTECTION, 'always-auth'],
    ],
    [
      'secret-key',
      CKO.SECRET_KEY,
      ['sign', 'verify', 'encrypt', 'decrypt', 'wrap', 'unwrap', 'derive', ...PROTECTION],
    ],
    ['public-key', CKO.PUBLIC_KEY, ['verify', 'encrypt', 'wrap', 'derive', 'verify-recover']],
    ['certificate', CKO.CERTIFICATE, ['trusted']],
  ] as const
).map(([kind, value, flags]) => ({ kind, value, flags, refused: new Set<number>() }));
type ObjectClass = (typeof CLASSES)[number];

/** The handles that each class had when a walk reached it, by epoch and id. An abandoned walk holds no session. */
const walks = new Map<string, ObjectHandle[][]>();

/** Runs one search, or reads a few objects. Repeating a cursor repeats its step. @throws AdapterError, CkrError */
export async function walkObjects(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  cursor: string,
  epoch = 0,
): Promise<ObjectPage> {
  const [id = '', ...position] = (cursor || `${beginWalk(epoch)}:0:0`).split(':');
  let [at = -1, offset = -1] = position.map(Number);
  const found = walks.get(`${epoch}:${id}`);
  const objectClass = CLASSES[at];
  if (found === undefined || objectClass === undefined || !Number.isInteger(offset) || offset < 0)
    throw new AdapterError(
      'REQUEST_INVALID',
      'the listing was interrupted by a new worker, a reconnect or other listings: run it again',
      { performed: 'no' },
    );
  const objects: ListedObject[] = [];
  const endAt = performance.now() + STEP_MS;
  const handles = found[at];
  const search = (): Promise<ObjectHandle[]> =>
    cryptoki.findEvery(session, [
      { type: CKA.CLASS, value: objectClass.value },
      { type: CKA.TOKEN, value: true },
    ]);
  found[at] ??= await search();
  for (const handle of handles?.slice(offset, offset + STEP_OBJECTS) ?? []) {
    try {
      await objects.push(await readObject(cryptoki, session, handle, objectClass));
    } catch (error) {
      if (!(error instanceof CkrError) || LOST.test(error.name)) throw error;
      // Only a new search tells a destroyed object from an unreadable one, and both from a lost device.
      if ((await search()).some((one) => one.equals(handle))) await objects.push(describe({}, objectClass));
      await cryptoki.requirePresent(session);
    }
    offset += 1;
    if (performance.now() >= endAt) break;
  }
  if (offset >= found[at]!.length) {
    await cryptoki.requirePresent(session);
    [at, offset] = [at + 1, 0];
  }
  return { objects, cursor: at < CLASSES.length ? `${id}:${at}:${offset}` : '' };
}

function beginWalk(epoch: number): string {
  const id = randomUUID();
  walks.set(`${epoch}:${id}`, []);
  if (walks.size > MAX_WALKS) walks.delete(walks.keys().next().value!);
  return id;
}

type Values = Record<number, Buffer | undefined>;

/** Reads one template. On some modules one unreadable attribute fails it, so those in `refused` are read separately. */
async function readValues(
  module: AsyncCryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
  types: readonly number[],
  refused: Set<number>,
): Promise<Values> {
  const usual = types.filter((type) => !refused.has(type));
  const cryptoki = await module.withTemplate(session, handle, usual);
  const values: Values = {};
  for (const type of types) {
    values[type] = (await cryptoki.optionalAttribute(session, handle, type)) ?? undefined;
    if (values[type] === undefined) refused.add(type);
  }
  return values;
}

function describe(values: Values, { kind, flags }: ObjectClass): ListedObject {
  const flagOf = (value: Buffer | undefined) => (value?.length ? value[0] === 1 : undefined);
  const named = (wanted: boolean | undefined): string[] =>
    flags.filter((name) => flagOf(values[FLAGS[name]]) === wanted);
  return {
    kind,
    ckaId: values[CKA.ID]?.toString('hex').slice(0, 512) ?? '',
    label: values[CKA.LABEL]?.toString().slice(0, 512) ?? '',
    flags: named(true),
    unreadFlags: named(undefined),
    keyType: 'unknown',
    parameters: '',
    bits: 0,
    algorithms: [],
  };
}

async function readObject(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
  objectClass: ObjectClass,
): Promise<ListedObject> {
  const { kind, flags, refused } = objectClass;
  const own = kind === 'certificate' ? CKA.VALUE : CKA.KEY_TYPE;
  const types = [CKA.ID, CKA.LABEL, own, ...flags.map((name) => FLAGS[name])];
  const values = await readValues(cryptoki, session, handle, types, refused);
  const common = describe(values, objectClass);
  if (kind === 'certificate') return { ...common, ...describeCertificate(values[CKA.VALUE]) };
  const stored = values[CKA.KEY_TYPE];
  if (stored === undefined || stored.length < 4) return common;
  const type = stored.readUInt32LE();
  const { spec, ...size } = await readSize(
    type,
    kind,
    async (one) => (await cryptoki.optionalAttribute(session, handle, one)) ?? undefined,
  );
  const permitted =
    spec === undefined || kind === 'public-key'
      ? {}
      : permittedBy(
          await readAllowedMechanisms(cryptoki, session, handle),
          typedHmac(type),
          spec,
          MECHANISMS,
        );
  const keyType = keyTypeName(type).replace(/^.* (?:CKK_)?/, '');
  return { ...common, ...size, keyType, algorithms: Object.keys(permitted) };
}

/** Only the object's own restrictions matter here. An import checks the token's mechanisms. */
const MECHANISMS: ReadonlySet<number> = new Set(Object.values(CKM));

/** `spec` is set if Lastmile supports the key. Some modules report a length of 0 for an unwrapped key. */
async function readSize(
  type: number,
  kind: ListedObject['kind'],
  read: (attribute: number) => Promise<Buffer | undefined>,
): Promise<{ readonly bits?: number; readonly parameters?: string; readonly spec?: KeySpec | undefined }> {
  const number = async (attribute: number): Promise<number> => {
    const value = await read(attribute);
    return value?.length === 4 || value?.length === 8 ? Math.min(readNumber(value), 0xffff) : 0;
  };
  if (kind === 'secret-key') {
    const length = await number(CKA.VALUE_LEN);
    const [bits, bytes] = [8 * length, length || 32];
    if (type === CKK.AES && bytes === 32) return { bits, spec: { type: 'aes', bytes } };
    const isMac = type === CKK.GENERIC_SECRET || typedHmac(type) !== undefined;
    const isUsable = isMac && (bytes === 32 || bytes === 48 || bytes === 64);
    return { bits, spec: isUsable ? { type: 'hmac', bytes } : undefined };
  }
  if (type === CKK.RSA) {
    const modulus = withoutLeadingZeros((await read(CKA.MODULUS)) ?? Buffer.alloc(0));
    const bits = Math.max(0, modulus.length * 8 - Math.clz32(modulus[0] ?? 0) + 24);
    return { bits, spec: [2048, 3072, 4096].includes(bits) ? { type: 'rsa', modulusBits: bits } : undefined };
  }
  if (type === CKK.ML_DSA) {
    const set = mlDsaSet(await number(CKA.PARAMETER_SET));
    return set === undefined ? {} : { parameters: String(set), spec: { type: 'ml-dsa', set } };
  }
  if (type !== CKK.EC && type !== CKK.EC_EDWARDS) return {};
  const params = (await read(CKA.EC_PARAMS)) ?? Buffer.alloc(0);
  if (isEd25519Params(params)) return { parameters: 'Ed25519', spec: { type: 'ed25519' } };
  const curve = curveOf(params);
  return { parameters: curve ?? params.toString('hex', 0, 16), spec: curve && { type: 'ec', curve } };
}

function describeCertificate(der: unknown): Partial<ListedObject> {
  if (!Buffer.isBuffer(der)) return {};
  try {
    const { subject, issuer, validFromDate, validToDate, signatureAlgorithm } = new X509Certificate(der);
    // Node gives undefined for an empty name, and `toJSON` gives null for an invalid date.
    const name = (text = ''): string => text.replaceAll('\n', ', ').slice(0, 512);
    const certificate = {
      subject: name(subject),
      issuer: name(issuer),
      notBefore: validFromDate.toJSON() ?? '',
      notAfter: validToDate.toJSON() ?? '',
    };
    return { keyType: 'X.509', parameters: signatureAlgorithm ?? '', certificate };
  } catch (error) {
    if (!isEncodingError(error)) throw error;
    return {};
  }
}
