/** Reads the DER (X.690) of a CSR. Each function throws on malformed input, and skips nothing. */

import { AsnConvert } from '@peculiar/asn1-schema';
import { derElement } from '../../../common/text/der.ts';
import { invalid } from '../../typed/invalid.ts';
import { tagged } from './der.ts';

export const SEQUENCE = 0x30;
export const SET = 0x31;

export interface DerValue {
  readonly tag: number;
  readonly content: Buffer;
  /** The whole value, with its tag and length. */
  readonly der: Buffer;
}

export function notCanonical(): Error {
  return invalid('CSR is not canonical DER, or has unrecognised content');
}

/** Splits consecutive values. Unlike `fieldsOf`, it accepts a length that is not in its shortest form. */
export function valuesIn(bytes: Buffer): readonly DerValue[] {
  const values: DerValue[] = [];
  for (let at = 0; at < bytes.length;) {
    const span = derElement(bytes, at);
    if (span === undefined) throw new RangeError('a value has an invalid length');
    const content = bytes.subarray(span.start, span.end);
    values.push({ tag: bytes.readUInt8(at), content, der: bytes.subarray(at, span.end) });
    at = span.end;
  }
  return values;
}

/** Returns the content of a required value. */
export function contentOf(value: DerValue | undefined, tag: number): Buffer {
  if (value?.tag !== tag) throw new TypeError('a value is missing, or of another type');
  if (!tagged(tag, value.content).equals(value.der)) throw notCanonical();
  return value.content;
}

/** Returns the values inside a required value, which may have at most `max`. */
export function fieldsOf(value: DerValue | undefined, tag: number, max = Infinity): readonly DerValue[] {
  const fields = valuesIn(contentOf(value, tag));
  if (fields.length > max) throw notCanonical();
  return fields;
}

/** Returns the values in the SEQUENCE that fills `der`. */
export function itemsIn(der: Buffer): readonly DerValue[] {
  const [list, ...more] = valuesIn(der);
  if (more.length > 0) throw notCanonical();
  return fieldsOf(list, SEQUENCE);
}

/** Returns an OBJECT IDENTIFIER in dotted form (X.690, section 8.19). */
export function oidOf(value: DerValue | undefined): string {
  const arcs: bigint[] = [];
  let arc = 0n;
  for (const byte of contentOf(value, 0x06)) {
    if (arc === 0n && byte === 0x80) throw notCanonical();
    arc = (arc << 7n) | BigInt(byte & 0x7f);
    if (byte >= 0x80) continue;
    arcs.push(arc);
    arc = 0n;
  }
  const [joined, ...rest] = arcs;
  if (joined === undefined || arc !== 0n) throw new RangeError('an object identifier is cut short');
  const first = joined < 80n ? joined / 40n : 2n;
  return [first, joined - first * 40n, ...rest].join('.');
}

/**
 * Parses a value with the library, which is too slow for the parts that every CSR has. It skips unknown fields, so
 * re-encoding the value must give the same bytes.
 */
export function parseExactly<T>(der: Buffer, type: new () => T): T {
  const read = AsnConvert.parse(der, type);
  if (!der.equals(new Uint8Array(AsnConvert.serialize(read)))) throw notCanonical();
  return read;
}
