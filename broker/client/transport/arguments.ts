/**
 * Checks the SDK's arguments at run time, because protobufjs silently decodes a string as base64, encodes an
 * ArrayBuffer as no bytes, and wraps a number modulo 2^32. Errors are REQUEST_INVALID, and never quote a value,
 * which may be a secret.
 */

import { types } from 'node:util';
import type { messageType } from '../../proto/codec.ts';
import { invalidRequest, type LastmileError } from './errors.ts';

type MessageType = ReturnType<typeof messageType>;
type Field = MessageType['fieldsArray'][number];

/** The `bytes` fields that accept a UTF-8 string. In other fields a string is ambiguous: it could be hex or base64. */
const TEXT_FIELDS: ReadonlySet<string> = new Set([
  'message',
  'manifest',
  'plaintext',
  'associatedData',
  'requestId',
]);

export function mustBe(name: string, expected: string): LastmileError {
  return invalidRequest(`\`${name}\` must be ${expected}`);
}

export function checkedObject<T>(value: T, name: string): T {
  if (typeof value !== 'object' || value === null || Array.isArray(value) || ArrayBuffer.isView(value))
    throw mustBe(name, 'an object');
  return value;
}

/** An empty value is allowed. Protobuf would send a missing one as empty too. */
export function requireField<T extends object>(input: T, name: keyof T & string): void {
  const value = checkedObject(input, 'input')[name];
  if (value === undefined || value === null) throw invalidRequest(`\`${name}\` is missing`);
}

export function checkedString(value: unknown, name: string): string {
  if (typeof value !== 'string') throw mustBe(name, 'a string');
  // UTF-8 encodes all lone surrogates as U+FFFD, so different strings would share a signature.
  if (/\p{Surrogate}/u.test(value)) throw mustBe(name, 'well-formed Unicode, without lone surrogates');
  return value;
}

/** Also accepts a bigint, or a decimal string such as the value of an environment variable. */
export function checkedInteger(value: unknown, name: string, max: number): number {
  const isNumeric = typeof value === 'bigint' || (typeof value === 'string' && /^\d+$/.test(value));
  const number = isNumeric ? Number(value) : value;
  if (typeof number !== 'number' || !Number.isInteger(number) || number < 0 || number > max)
    throw mustBe(name, `an integer from 0 to ${max}`);
  return number;
}

export function binary(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return types.isAnyArrayBuffer(value) ? new Uint8Array(value) : undefined;
}

export function checkedBytes(value: unknown, name: string): Uint8Array {
  const bytes = binary(value);
  if (bytes !== undefined) return bytes;
  if (Array.isArray(value)) return Uint8Array.from(value, (byte) => checkedInteger(byte, `${name}[]`, 255));
  const takesText = TEXT_FIELDS.has(name);
  if (typeof value !== 'string') throw mustBe(name, takesText ? 'a Uint8Array or a string' : 'a Uint8Array');
  if (takesText) return Buffer.from(checkedString(value, name));
  throw mustBe(name, "a Uint8Array, not a string: decode it first, as in Buffer.from(text, 'base64')");
}

/** Returns a copy of `request` with each field converted to its protobuf type. Drops null and undefined fields. */
export function checkedMessage<T extends object>(type: MessageType, request: T): T {
  const checked: Record<string, unknown> = {};
  for (const field of type.fieldsArray) {
    const value: unknown = request[field.name as keyof T];
    if (value === undefined || value === null) continue;
    if (field.map) checked[field.name] = checkedStringMap(value, field.name);
    else if (!field.repeated) checked[field.name] = checkedField(field, value);
    else if (typeof value === 'object' && Symbol.iterator in value)
      checked[field.name] = Array.from(value as Iterable<unknown>, (one) => checkedField(field, one));
    else throw mustBe(field.name, 'an array');
  }
  return checked as T;
}

/** True if the object's own properties are its content. Those of a Map, a promise or a class with only getters are not. */
export function isRecord(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null) return true;
  if (Object.keys(prototype).some((name) => typeof Reflect.get(value, name) !== 'function')) return false;
  // Not compared with `Object.prototype`, because Jest runs tests in another realm.
  if (Object.getPrototypeOf(prototype) === null) return true;
  if (Symbol.iterator in value || Symbol.asyncIterator in value) return false;
  if ('then' in value || types.isNativeError(value)) return false;
  return Object.keys(value).length > 0;
}

export function checkedStringMap(value: unknown, name: string): Record<string, string> {
  if (!isRecord(value)) throw mustBe(name, 'a plain object of strings');
  return Object.fromEntries(
    Object.entries(value).map((pair) => pair.map((text) => checkedString(text, `${name}[]`))),
  );
}

function checkedField({ name, type, resolvedType }: Field, value: unknown): unknown {
  if (resolvedType !== null && 'fieldsArray' in resolvedType)
    return checkedMessage(resolvedType, checkedObject(value as object, name));
  switch (type) {
    case 'string':
      return checkedString(value, name);
    case 'bytes':
      return checkedBytes(value, name);
    case 'bool':
      if (typeof value !== 'boolean') throw mustBe(name, 'true or false');
      return value;
    default:
      // The only other scalars in workload requests are unsigned integers and enums.
      return checkedInteger(value, name, type === 'uint64' ? Number.MAX_SAFE_INTEGER : 2 ** 32 - 1);
  }
}

type OptionRule = readonly [expected: string, isValid: (value: unknown) => boolean];

const NUMBER: OptionRule = [
  'a number',
  (value) => ['number', 'string'].includes(typeof value) && !Number.isNaN(Number(value)),
];
const BOOLEAN: OptionRule = ['true or false', (value) => typeof value === 'boolean'];
const FUNCTION: OptionRule = ['a function', (value) => typeof value === 'function'];
/** Also accepts false, as in `svid: isProduction && files`. */
const OBJECT: OptionRule = ['an object', (value) => typeof value === 'object' || value === false];

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 1;
}

const OPTION_RULES = Object.entries<OptionRule>({
  deadlineMs: NUMBER,
  maxAttempts: NUMBER,
  maxInFlight: ['at least 1', (value) => NUMBER[1](value) && Number(value) >= 1],
  waitForApproval: BOOLEAN,
  emergency: BOOLEAN,
  toolIsDefault: BOOLEAN,
  context: ['a plain object', isRecord],
  dataKeyCache: [
    'an object with `maxAgeMs` and `maxUses`, both integers of 1 or more',
    (value) => value === false || ['maxAgeMs', 'maxUses'].every((name) => isCount(Object(value)[name])),
  ],
  envelopeVersion: [
    '4 or unset, because version 3 can be forged; `allowAesEnvelopeV3` reads stored ones',
    (value) => value === 4,
  ],
  allowAesEnvelopeV3: BOOLEAN,
  refuseAesEnvelopeV3: BOOLEAN,
  onRetry: FUNCTION,
  onEvidence: FUNCTION,
  svid: OBJECT,
  selfSigned: OBJECT,
  env: OBJECT,
  signal: ['an AbortSignal', (value) => 'addEventListener' in Object(value)],
  openTelemetry: ['the module @opentelemetry/api', (value) => 'trace' in Object(value)],
});

export function checkedOptions<T extends object>(options: T): T {
  checkedObject(options, 'options');
  for (const [name, [expected, isValid]] of OPTION_RULES) {
    const value: unknown = options[name as keyof T];
    if (value !== undefined && value !== null && !isValid(value)) throw mustBe(name, expected);
  }
  return options;
}
