/** Canonical JSON (RFC 8785) written straight into a buffer: no text is made, joined and encoded on the way. */

import { canonicalize } from './canonical.ts';

const QUOTE = 0x22;
const ZERO = 0x30;
const BACKSLASH = 0x5c;

/** UTF-8 in a buffer that grows. Its owner takes the bytes, or goes back to an earlier length. */
export class JsonBytes {
  /** Another one after it has grown. */
  buffer: Buffer;
  /** Where the next byte goes. */
  length = 0;

  constructor(capacity: number) {
    this.buffer = Buffer.allocUnsafeSlow(capacity);
  }

  /** Leaves so many bytes for the owner to fill in. */
  skip(bytes: number): this {
    this.#reserve(bytes);
    this.length += bytes;
    return this;
  }

  /** Punctuation, names and digits as they stand: ASCII that needs no escapes, and never a caller's. */
  ascii(text: string): this {
    const buffer = this.#reserve(text.length);
    let at = this.length;
    for (let i = 0; i < text.length; i++) buffer[at++] = text.charCodeAt(i);
    this.length = at;
    return this;
  }

  /** A safe integer. Not by `String`: V8 makes the texts of numbers in its old generation, for its cache of them. */
  integer(value: number): this {
    if (value < 0) return this.ascii('-').integer(-value);
    let digits = 1;
    for (let power = 10; power <= value; power *= 10) digits++;
    const buffer = this.#reserve(digits);
    this.length += digits;
    for (let at = this.length, rest = value; digits > 0; digits--) {
      const digit = rest % 10;
      buffer[--at] = ZERO + digit;
      rest = (rest - digit) / 10;
    }
    return this;
  }

  /** What is JSON already. */
  json(text: string): this {
    this.length += this.#reserve(3 * text.length).write(text, this.length);
    return this;
  }

  /** Writes a string, unless that takes more than printable ASCII without escapes. @returns whether it did */
  plain(text: string): boolean {
    const buffer = this.#reserve(text.length + 2);
    let at = this.length;
    buffer[at++] = QUOTE;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code < 0x20 || code > 0x7e || code === QUOTE || code === BACKSLASH) return false;
      buffer[at++] = code;
    }
    buffer[at++] = QUOTE;
    this.length = at;
    return true;
  }

  /** The bytes of `canonicalize(value)`. @throws TypeError as that does; some of them may have been written then */
  value(value: unknown): this {
    if (typeof value === 'string' && this.plain(value)) return this;
    if (typeof value === 'number' && Number.isSafeInteger(value)) return this.integer(value);
    if (typeof value !== 'object' || value === null) return this.json(canonicalize(value));
    if (Array.isArray(value)) {
      this.ascii('[');
      for (let i = 0; i < value.length; i++) this.ascii(i === 0 ? '' : ',').value(value[i]);
      return this.ascii(']');
    }
    const { length: empty } = this.ascii('{');
    for (const name of sortedNames(value)) {
      const member = (value as Readonly<Record<string, unknown>>)[name];
      if (member === undefined) continue;
      if (this.length > empty) this.ascii(',');
      this.value(name).ascii(':').value(member);
    }
    return this.ascii('}');
  }

  #reserve(more: number): Buffer {
    if (this.length + more > this.buffer.length) {
      const larger = Buffer.allocUnsafeSlow(Math.max(2 * this.buffer.length, this.length + more));
      this.buffer.copy(larger, 0, 0, this.length);
      this.buffer = larger;
    }
    return this.buffer;
  }
}

/** By UTF-16 code units (section 3.2.3). What stands in every entry is made in that order, and needs no sorting. */
function sortedNames(value: object): string[] {
  const names = Object.keys(value);
  for (let i = 1; i < names.length; i++) if (names[i - 1]! > names[i]!) return names.sort();
  return names;
}
