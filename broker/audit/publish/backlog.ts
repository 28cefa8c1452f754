/** Buffers durable entries and their leaf hashes until they are published. */

import { HASH_BYTES } from '../tlog/hash.ts';
import type { Batch } from '../write/batch.ts';

/** Each entry's record is its leaf hash followed by its end offset (u32be). */
const RECORD_BYTES = HASH_BYTES + 4;
const MIN_CAPACITY = 64 * 1024;

/**
 * Entries stay for about a second, long enough to pile up in V8's old generation, so they are copied into reusable
 * buffers. `bundled` and `hash` return borrowed views that are valid until the next `drop`. Index 0 is the oldest.
 */
export class Backlog {
  #body: Buffer = Buffer.allocUnsafeSlow(MIN_CAPACITY);
  #records: Buffer = Buffer.allocUnsafeSlow(MIN_CAPACITY);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return this.#startOf(this.#size);
  }

  add({ body, rows }: Pick<Batch, 'body' | 'rows'>): void {
    const start = this.bytes;
    this.#body = ensureCapacity(this.#body, start, body.length);
    this.#records = ensureCapacity(this.#records, this.#size * RECORD_BYTES, rows.length * RECORD_BYTES);
    this.#body.set(body, start);
    let end = 0;
    for (const { hash } of rows) {
      const at = this.#size++ * RECORD_BYTES;
      end += 2 + body.readUInt16BE(end);
      this.#records.write(hash, at, HASH_BYTES, 'base64url');
      this.#records.writeUInt32BE(start + end, at + HASH_BYTES);
    }
  }

  hash(index: number): Uint8Array {
    return this.#records.subarray(index * RECORD_BYTES, index * RECORD_BYTES + HASH_BYTES);
  }

  /** Returns entries [`from`, `to`), clamped to the backlog, in entry bundle encoding. */
  bundled(from = 0, to = this.#size): Buffer {
    return this.#body.subarray(this.#startOf(from), this.#startOf(to));
  }

  /** Returns entries [`from`, `to`) individually, as views of one new copy. */
  entries(from: number, to: number): Uint8Array[] {
    const copy = Buffer.from(this.bundled(from, to));
    const entries: Uint8Array[] = [];
    for (let at = 0; at < copy.length;) {
      const end = at + 2 + copy.readUInt16BE(at);
      entries.push(copy.subarray(at + 2, end));
      at = end;
    }
    return entries;
  }

  drop(count: number): void {
    const dropped = this.#startOf(count);
    this.#body = dropPrefix(this.#body, dropped, this.bytes);
    this.#records = dropPrefix(this.#records, count * RECORD_BYTES, this.#size * RECORD_BYTES);
    this.#size -= count;
    for (let at = HASH_BYTES; at < this.#size * RECORD_BYTES; at += RECORD_BYTES)
      this.#records.writeUInt32BE(this.#records.readUInt32BE(at) - dropped, at);
  }

  #startOf(index: number): number {
    const before = Math.min(index, this.#size);
    return before <= 0 ? 0 : this.#records.readUInt32BE(before * RECORD_BYTES - 4);
  }
}

/** Returns `buffer`, or a larger copy if `more` bytes do not fit. Borrowed views stay valid. */
function ensureCapacity(buffer: Buffer, used: number, more: number): Buffer {
  if (used + more <= buffer.length) return buffer;
  const larger = Buffer.allocUnsafeSlow(2 * (used + more));
  buffer.copy(larger, 0, 0, used);
  return larger;
}

/** Removes the first `dropped` bytes. Moves to a smaller buffer if a burst left this one far too large. */
function dropPrefix(buffer: Buffer, dropped: number, used: number): Buffer {
  const enough = Math.max(MIN_CAPACITY, 2 * used);
  const rest = buffer.length > 4 * enough ? Buffer.allocUnsafeSlow(enough) : buffer;
  buffer.copy(rest, 0, dropped, used);
  return rest;
}
