/** Lists a token's keys and certificates in short steps, between which the worker serves other requests. */

import { randomUUID, X509Certificate } from 'node:crypto';
import { registerAttribute, type Session, SessionObject } from 'graphene-pk11';
import { AdapterError, type ListedObject, type ObjectPage } from '../../adapter.ts';
import type { KeySpec } from '../../algorithms.ts';
import { CKA, CKK, CKM, CKO } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { permittedBy, readAllowedMechanisms } from '../objects/allowed-mechanisms.ts';
import { isEncodingError } from '../objects/find-public-key.ts';
import { keyTypeName, readNumber, typedHmac } from '../objects/key-types.ts';
import { curveOf, isEd25519Params, mlDsaSet, withoutLeadingZeros } from '../objects/public-key.ts';

/** A step blocks the worker. It ends after this time, but always reads one object. */
const STEP_MS = 5;
const STEP_OBJECTS = 64;
const MAX_WALKS = 4;
const LOST = /^CKR_(SESSION_|TOKEN_|DEVICE_REMOVED)/;

registerAttribute('copyable', CKA.COPYABLE, 'boolean');
const PROTECTION = 'sensitive extractable alwaysSensitive neverExtractable local modifiable copyable';
/** The flags of each class, by graphene's names. */
const CLASSES = (
  [
    ['private-key', CKO.PRIVATE_KEY, `sign decrypt unwrap derive signRecover ${PROTECTION} alwaysAuth`],
    ['secret-key', CKO.SECRET_KEY, `sign verify encrypt decrypt wrap unwrap derive ${PROTECTION}`],
    ['public-key', CKO.PUBLIC_KEY, 'verify encrypt wrap derive verifyRecover'],
    ['certificate', CKO.CERTIFICATE, 'trusted'],
  ] as const
).map(([kind, value, flags]) => ({ kind, value, flags: flags.split(' '), refused: new Set<string>() }));
type ObjectClass = (typeof CLASSES)[number];

/** The handles that each class had when a walk reached it. An abandoned walk holds no session. */
const walks = new Map<string, ObjectHandle[][]>();

/** Runs one search, or reads a few objects. Repeating a cursor repeats its step. @throws AdapterError, CkrError */
export function walkObjects(cryptoki: Cryptoki, session: SessionHandle, cursor: string): ObjectPage {
  const [id = '', ...position] = (cursor || `${beginWalk()}:0:0`).split(':');
  let [at = -1, offset = -1] = position.map(Number);
  const found = walks.get(id);
  const objectClass = CLASSES[at];
  if (found === undefined || objectClass === undefined || !Number.isInteger(offset) || offset < 0)
    throw new AdapterError(
      'REQUEST_INVALID',
      'the listing was interrupted by a new worker or by other listings: run it again',
      { performed: 'no' },
    );
  const objects: ListedObject[] = [];
  const endAt = performance.now() + STEP_MS;
  const handles = found[at];
  const search = (): ObjectHandle[] =>
    cryptoki.findEvery(session, [
      { type: CKA.CLASS, value: objectClass.value },
      { type: CKA.TOKEN, value: true },
    ]);
  found[at] ??= search();
  for (const handle of handles?.slice(offset, offset + STEP_OBJECTS) ?? []) {
    try {
      objects.push(readObject(cryptoki, session, handle, objectClass));
    } catch (error) {
      if (!(error instanceof CkrError) || LOST.test(error.name)) throw error;
      // Only a new search tells a destroyed object from an unreadable one, and both from a lost device.
      if (search().some((one) => one.equals(handle))) objects.push(describe({}, objectClass));
      cryptoki.requirePresent(session);
    }
    offset += 1;
    if (performance.now() >= endAt) break;
  }
  if (offset >= found[at]!.length) {
    cryptoki.requirePresent(session);
    [at, offset] = [at + 1, 0];
  }
  return { objects, cursor: at < CLASSES.length ? `${id}:${at}:${offset}` : '' };
}

function beginWalk(): string {
  const id = randomUUID();
  walks.set(id, []);
  if (walks.size > MAX_WALKS) walks.delete(walks.keys().next().value!);
  return id;
}

type Values = Record<string, unknown>;

/** Reads attributes in one request. One unreadable attribute fails it, so those in `refused` are read separately. */
function readValues(
  cryptoki: Cryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
  names: readonly string[],
  refused: Set<string>,
): Values {
  // graphene uses the worker's module and login, and needs only the session's handle.
  const borrowed = { handle: session } as unknown as Session;
  const read = (some: readonly string[]): Values | undefined =>
    cryptoki.tryAttributes(session, handle, (library) =>
      new SessionObject(handle, borrowed, library).getAttribute(
        Object.fromEntries(some.map((name) => [name, null])),
      ),
    );
  const usual = names.filter((name) => !refused.has(name));
  const together = usual.length === 0 ? {} : read(usual);
  const values = { ...together };
  for (const name of names.filter((one) => together === undefined || refused.has(one))) {
    values[name] = read([name])?.[name];
    if (values[name] === undefined) refused.add(name);
  }
  return values;
}

function describe(values: Values, { kind, flags }: ObjectClass): ListedObject {
  const named = (value: boolean | undefined): string[] =>
    flags.filter((name) => values[name] === value).map((name) => name.replace(/[A-Z]/g, '-$&').toLowerCase());
  return {
    kind,
    ckaId: (values['id'] as Buffer | undefined)?.toString('hex').slice(0, 512) ?? '',
    label: String(values['label'] ?? '').slice(0, 512),
    flags: named(true),
    unreadFlags: named(undefined),
    keyType: 'unknown',
    parameters: '',
    bits: 0,
    algorithms: [],
  };
}

function readObject(
  cryptoki: Cryptoki,
  session: SessionHandle,
  handle: ObjectHandle,
  objectClass: ObjectClass,
): ListedObject {
  const { kind, flags, refused } = objectClass;
  const own = kind === 'certificate' ? 'value' : 'keyType';
  const values = readValues(cryptoki, session, handle, ['id', 'label', own, ...flags], refused);
  const common = describe(values, objectClass);
  if (kind === 'certificate') return { ...common, ...describeCertificate(values['value']) };
  const type = values['keyType'];
  if (typeof type !== 'number') return common;
  const { spec, ...size } = readSize(
    type,
    kind,
    (one) => cryptoki.optionalAttribute(session, handle, one) ?? undefined,
  );
  const permitted =
    spec === undefined || kind === 'public-key'
      ? {}
      : permittedBy(readAllowedMechanisms(cryptoki, session, handle), typedHmac(type), spec, MECHANISMS);
  const keyType = keyTypeName(type).replace(/^.* (?:CKK_)?/, '');
  return { ...common, ...size, keyType, algorithms: Object.keys(permitted) };
}

/** Only the object's own restrictions matter here. An import checks the token's mechanisms. */
const MECHANISMS: ReadonlySet<number> = new Set(Object.values(CKM));

/** `spec` is set if Lastmile supports the key. Some modules report a length of 0 for an unwrapped key. */
function readSize(
  type: number,
  kind: ListedObject['kind'],
  read: (attribute: number) => Buffer | undefined,
): { readonly bits?: number; readonly parameters?: string; readonly spec?: KeySpec | undefined } {
  const number = (attribute: number): number => {
    const value = read(attribute);
    return value?.length === 4 || value?.length === 8 ? Math.min(readNumber(value), 0xffff) : 0;
  };
  if (kind === 'secret-key') {
    const length = number(CKA.VALUE_LEN);
    const [bits, bytes] = [8 * length, length || 32];
    if (type === CKK.AES && bytes === 32) return { bits, spec: { type: 'aes', bytes } };
    const isMac = type === CKK.GENERIC_SECRET || typedHmac(type) !== undefined;
    const isUsable = isMac && (bytes === 32 || bytes === 48 || bytes === 64);
    return { bits, spec: isUsable ? { type: 'hmac', bytes } : undefined };
  }
  if (type === CKK.RSA) {
    const modulus = withoutLeadingZeros(read(CKA.MODULUS) ?? Buffer.alloc(0));
    const bits = Math.max(0, modulus.length * 8 - Math.clz32(modulus[0] ?? 0) + 24);
    return { bits, spec: [2048, 3072, 4096].includes(bits) ? { type: 'rsa', modulusBits: bits } : undefined };
  }
  if (type === CKK.ML_DSA) {
    const set = mlDsaSet(number(CKA.PARAMETER_SET));
    return set === undefined ? {} : { parameters: String(set), spec: { type: 'ml-dsa', set } };
  }
  if (type !== CKK.EC && type !== CKK.EC_EDWARDS) return {};
  const params = read(CKA.EC_PARAMS) ?? Buffer.alloc(0);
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
