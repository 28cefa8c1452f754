/** Writes canonical JSON (RFC 8785) directly into a buffer, without intermediate strings. */

import { canonicalize } from './canonical.ts';

const QUOTE = 0x22;
const ZERO = 0x30;
const BACKSLASH = 0x5c;

/** A growable UTF-8 buffer. The owner reads `buffer`, and may lower `length` to discard output. */
export class JsonBytes {
  /** Replaced when the buffer grows. */
  buffer: Buffer;
  length = 0;

  constructor(capacity: number) {
    this.buffer = Buffer.allocUnsafeSlow(capacity);
  }

  /** Reserves `bytes` bytes for the owner to fill in. */
  skip(bytes: number): this {
    this.#reserve(bytes);
    this.length += bytes;
    return this;
  }

  /** Writes ASCII punctuation, names or digits without escaping. Never pass untrusted input. */
  ascii(text: string): this {
    const buffer = this.#reserve(text.length);
    let at = this.length;
    for (let i = 0; i < text.length; i++) buffer[at++] = text.charCodeAt(i);
    this.length = at;
    return this;
  }

  /** Writes a safe integer. Avoids `String`, whose results V8 caches in its old generation. */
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

  json(text: string): this {
    this.length += this.#reserve(3 * text.length).write(text, this.length);
    return this;
  }

  /** Writes a quoted string if it is printable ASCII without escapes. Otherwise writes nothing and returns false. */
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

  /** Writes the same bytes as `canonicalize` and throws the same errors, possibly after a partial write. */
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

/** Uses UTF-16 code unit order (section 3.2.3). Hot-path objects are built in that order to skip the sort. */
function sortedNames(value: object): string[] {
  const names = Object.keys(value);
  for (let i = 1; i < names.length; i++) if (names[i - 1]! > names[i]!) return names.sort();
  return names;
}
