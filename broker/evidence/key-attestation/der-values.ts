/** Splits DER into its values without re-encoding them, so that a signature is checked over the bytes that are read. */

import { derElement } from '../../common/text/der.ts';

export const TAG = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  oid: 0x06,
  sequence: 0x30,
  set: 0x31,
  context0: 0xa0,
  context3: 0xa3,
} as const;

export interface DerValue {
  readonly tag: number;
  readonly whole: Buffer;
  readonly content: Buffer;
}

/** Bytes that do not have the expected structure. The message follows "cannot be read:". */
export class MalformedError extends Error {
  override readonly name: string = 'MalformedError';
}

/** Splits consecutive values. @throws MalformedError */
function derValues(bytes: Buffer): DerValue[] {
  const values: DerValue[] = [];
  for (let at = 0; at < bytes.length;) {
    const span = derElement(bytes, at);
    if (span === undefined) throw new MalformedError('a DER value has an invalid length');
    values.push({
      tag: bytes.readUInt8(at),
      whole: bytes.subarray(at, span.end),
      content: bytes.subarray(span.start, span.end),
    });
    at = span.end;
  }
  return values;
}

/** Returns the value if it exists and has this tag. @throws MalformedError */
export function tagged(value: DerValue | undefined, tag: number): DerValue {
  if (value?.tag !== tag) throw new MalformedError('a DER value is missing or has the wrong type');
  return value;
}

/** Returns the values inside a constructed value. @throws MalformedError */
export function inside(value: DerValue | undefined, tag: number = TAG.sequence): DerValue[] {
  return derValues(tagged(value, tag).content);
}

/** Returns the only value in `bytes`. @throws MalformedError */
export function soleValue(bytes: Buffer, tag: number): DerValue {
  const [value, next] = derValues(bytes);
  if (next !== undefined) throw new MalformedError('a DER value has data after it');
  return tagged(value, tag);
}

/** Encodes a dotted object identifier as the hex of its DER content, the form in which identifiers are compared. */
export function oid(dotted: string): string {
  const [first = 0, second = 0, ...rest] = dotted.split('.').map(Number);
  const bytes = [first * 40 + second, ...rest].flatMap((arc) => {
    const digits = [arc & 0x7f];
    for (let left = arc >>> 7; left > 0; left >>>= 7) digits.unshift((left & 0x7f) | 0x80);
    return digits;
  });
  return Buffer.from(bytes).toString('hex');
}

/** Reads an object identifier in the form that `oid` returns. @throws MalformedError */
export function oidOf(value: DerValue | undefined): string {
  return tagged(value, TAG.oid).content.toString('hex');
}
