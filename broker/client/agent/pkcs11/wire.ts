/** Encodes and decodes the values in a p11-kit RPC message, protocol version 0. */

import { fail } from './errors.ts';

export const MAX_DATA_BYTES = 1024 * 1024;
/** As a length, marks a NULL pointer. As a mechanism, cancels the operation. */
export const NULL_MARKER = 0xffffffff;
export const EMPTY: Buffer = Buffer.alloc(0);
/** CK_UNAVAILABLE_INFORMATION. */
export const UNAVAILABLE: Buffer = Buffer.alloc(8, 0xff);

/** Reads one request. The buffers that it returns are views, so copy what outlives the call. */
export class Reader {
  readonly #body: Buffer;
  readonly #isOversized: boolean;
  #at = 0;

  /** @param isOversized true if `body` is only the start of a frame that was too large to keep */
  constructor(body: Buffer, isOversized = false) {
    this.#body = body;
    this.#isOversized = isOversized;
  }

  get remaining(): number {
    return this.#body.length - this.#at;
  }

  /** Returns the offset of the next `length` bytes, and moves past them. */
  #advance(length: number): number {
    if (length > this.remaining) {
      if (this.#isOversized) fail('DATA_LEN_RANGE', 'the call has more than 1 MiB of data; send it in parts');
      fail('ARGUMENTS_BAD', 'the message is truncated');
    }
    this.#at += length;
    return this.#at - length;
  }

  take(length: number): Buffer {
    return this.#body.subarray(this.#advance(length), this.#at);
  }

  byte(): number {
    return this.#body.readUInt8(this.#advance(1));
  }

  uint32(): number {
    return this.#body.readUInt32BE(this.#advance(4));
  }

  peekUint32(): number {
    const value = this.uint32();
    this.#at -= 4;
    return value;
  }

  /** Values above 2^53 lose precision, but no valid handle or constant is that large. */
  ulong(): number {
    return this.uint32() * 2 ** 32 + this.uint32();
  }

  sized(): Buffer {
    const length = this.uint32();
    return length === NULL_MARKER ? EMPTY : this.take(length);
  }

  /** Reads `ay`. */
  bytes(): Buffer {
    if (this.byte() !== 0) return this.sized();
    if (this.uint32() !== 0) fail('ARGUMENTS_BAD', 'a NULL array has a length');
    return EMPTY;
  }

  /** Reads `fy` or `fu`: the size of the application's buffer. Newer clients mark an empty buffer that is not NULL. */
  capacity(): number {
    const capacity = this.uint32();
    return capacity === NULL_MARKER ? 0 : capacity;
  }

  /** Checks that the whole message was read. */
  end(): void {
    if (this.#isOversized) this.#advance(Number.POSITIVE_INFINITY);
    if (this.remaining > 0) fail('ARGUMENTS_BAD', 'the message has trailing bytes');
  }
}

export function uint32(value: number): Buffer {
  const encoded = Buffer.allocUnsafe(4);
  encoded.writeUInt32BE(value);
  return encoded;
}

export function ulong(value: number): Buffer {
  const encoded = Buffer.allocUnsafe(8);
  encoded.writeUInt32BE(Math.floor(value / 2 ** 32));
  encoded.writeUInt32BE(value % 2 ** 32, 4);
  return encoded;
}

export function sized(value: Uint8Array): Buffer {
  return Buffer.concat([uint32(value.length), value]);
}

/** Encodes `s`: a text padded with spaces. */
export function padded(text: string, length: number): Buffer {
  return sized(Buffer.from(text.padEnd(length)));
}

/** Encodes `ay`. */
export function byteArray(value: Uint8Array): Buffer[] {
  return [Buffer.of(1), sized(value)];
}

/** Encodes `au`. */
export function ulongArray(values: readonly number[]): Buffer[] {
  return [Buffer.of(1), uint32(values.length), ...values.map(ulong)];
}

/** Encodes an `ay` or `au` that answers a size query, or does not fit in the application's buffer. */
export function lengthOnly(length: number): Buffer[] {
  return [Buffer.of(0), uint32(length)];
}
