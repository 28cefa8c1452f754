/** Defines the p11-kit encoding of PKCS#11 attributes, and reads them from objects. */

import { CKA } from '../../../base/pkcs11-attributes.ts';
import { CKR, fail } from './errors.ts';
import { type Reader, sized, uint32, ulong } from './wire.ts';

/** The types that p11-kit encodes as CK_BBOOL or CK_ULONG, including those that no object here has. */
const BOOLEANS = new Set([
  0x1, 0x2, 0x86, 0x103, 0x104, 0x105, 0x106, 0x107, 0x108, 0x109, 0x10a, 0x10b, 0x10c, 0x162, 0x163, 0x164,
  0x165, 0x170, 0x171, 0x200, 0x202, 0x210, 0x301, 0x302, 0x405,
]);
const ULONGS = new Set([
  0x0, 0x80, 0x87, 0x88, 0x100, 0x121, 0x133, 0x134, 0x160, 0x161, 0x166, 0x201, 0x300, 0x400, 0x401, 0x402,
  0x403, 0x404, 0x406, 0x500,
]);
/** CKA_VALUE, and CKA_PRIVATE_EXPONENT to CKA_COEFFICIENT: the secrets of a private key. */
const SECRETS = new Set([0x11, 0x123, 0x124, 0x125, 0x126, 0x127, 0x128]);
const CKF_ARRAY_ATTRIBUTE = 0x40000000;
const MAX_ATTRIBUTES = 128;
const MAX_TEMPLATE_BYTES = 16 * 1024;

/** `null` is CK_UNAVAILABLE_INFORMATION. */
type Value = null | boolean | number | Buffer | readonly number[];
export type AttributeValues = { readonly [name in keyof typeof CKA]?: Value };

/** `length` is the value's size in the memory of a 64-bit application. */
type Encoded = { readonly length: number; readonly wire: Buffer };
export type Attributes = ReadonlyMap<number, Encoded>;

export function encodeAttributes(values: AttributeValues): Attributes {
  const encode = (value: Value): Encoded => {
    if (value === null) return { length: 8, wire: Buffer.alloc(8, 0xff) };
    if (typeof value === 'boolean') return { length: 1, wire: Buffer.of(Number(value)) };
    if (typeof value === 'number') return { length: 8, wire: ulong(value) };
    if (Buffer.isBuffer(value)) return { length: value.length, wire: sized(value) };
    return { length: 8 * value.length, wire: Buffer.concat([uint32(value.length), ...value.map(ulong)]) };
  };
  return new Map(
    Object.entries(values).map(([name, value]) => [CKA[name as keyof typeof CKA], encode(value)]),
  );
}

function readList<T>(request: Reader, readItem: (type: number) => T): T[] {
  const length = request.uint32();
  if (length > MAX_ATTRIBUTES || request.remaining > MAX_TEMPLATE_BYTES)
    fail('ARGUMENTS_BAD', `a template is limited to ${MAX_ATTRIBUTES} attributes and 16 KiB`);
  return Array.from({ length }, () => readItem(request.uint32()));
}

/** An attribute's type and its encoded value. */
export type TemplateEntry = readonly [type: number, wire: Buffer];

/** Reads a template (`aA`). */
export function readEntries(request: Reader): TemplateEntry[] {
  const readValue = (type: number): Buffer => {
    if (request.byte() === 0) fail('ARGUMENTS_BAD', 'a template attribute has no value');
    request.uint32();
    if (BOOLEANS.has(type)) return Buffer.of(Number(request.byte() !== 0));
    if (ULONGS.has(type)) return Buffer.from(request.take(8));
    if (type === CKA.ALLOWED_MECHANISMS) {
      const count = request.uint32();
      return Buffer.concat([uint32(count), request.take(8 * count)]);
    }
    // Vendor attributes have the top bit, and are byte arrays whatever their other bits.
    if (type >>> 30 === CKF_ARRAY_ATTRIBUTE >>> 30)
      fail('ATTRIBUTE_TYPE_INVALID', 'nested templates are not supported');
    return sized(request.sized());
  };
  return readList(request, (type) => [type, readValue(type)] as const);
}

/** Reads a search template, and returns its predicates. */
export function readTemplate(request: Reader): Template {
  const wanted = readEntries(request);
  request.end();
  const names = wanted.filter(([type]) => type === CKA.LABEL || type === CKA.ID);
  return { matches: matcher(wanted), matchesName: matcher(names), scope: scopeOf(wanted, names) };
}

function scopeOf(wanted: readonly TemplateEntry[], names: readonly TemplateEntry[]): Template['scope'] {
  if (names.length > 0) return 'name';
  return wanted.length === 1 && wanted[0]?.[0] === CKA.CLASS ? 'class' : 'other';
}

export interface Template {
  readonly matches: (attributes: Attributes) => boolean;
  /** Compares only the label and the ID. */
  readonly matchesName: (attributes: Attributes) => boolean;
  /** `name` if it has a label or an ID, and `class` if it has only a class. */
  readonly scope: 'name' | 'class' | 'other';
}

/** A separate function, so that the predicate does not keep the request in memory. */
function matcher(template: readonly TemplateEntry[]): (attributes: Attributes) => boolean {
  // A private key is visible without a login, so a search finds it with either value of CKA_PRIVATE.
  return (attributes) =>
    template.every(
      ([type, wire]) =>
        (type === CKA.PRIVATE && attributes.has(CKA.SENSITIVE)) || attributes.get(type)?.wire.equals(wire),
    );
}

/** Answers C_GetAttributeValue: reads `fA`, and returns `aAu`. A missing attribute does not hide the others. */
export function getAttributes(request: Reader, attributes: Attributes): Buffer[] {
  let result: number = CKR.OK;
  const values = readList(request, (type) => {
    const capacity = request.uint32();
    const value = attributes.get(type);
    if (SECRETS.has(type) && attributes.has(CKA.SENSITIVE)) result = CKR.ATTRIBUTE_SENSITIVE;
    else if (value === undefined) result = CKR.ATTRIBUTE_TYPE_INVALID;
    else if (capacity > 0 && capacity < value.length) result = CKR.BUFFER_TOO_SMALL;
    else return [uint32(type), Buffer.of(1), uint32(value.length), value.wire];
    return [uint32(type), Buffer.of(0)];
  });
  request.end();
  return [uint32(values.length), ...values.flat(), ulong(result)];
}
