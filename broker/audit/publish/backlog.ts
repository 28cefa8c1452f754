/** Entries that are durable and not yet published, with their leaf hashes. */

import { HASH_BYTES } from '../tlog/hash.ts';
import type { Batch } from '../write/batch.ts';

/** Of each entry: its leaf hash, and u32be where it ends. */
const RECORD_BYTES = HASH_BYTES + 4;
const LEAST_BYTES = 64 * 1024;

/**
 * Entries are counted from 0, the oldest. They wait for a second, which is long enough for the collector to take a buffer
 * for one that stays: it would be freed by the next full collection, megabytes later. So all of them are copied into memory
 * that is used again.
 *
 * That is why `bundled` and `hash` are only lent, until the next `drop`. What `entries` gives is the caller's.
 */
export class Backlog {
  #body: Buffer = Buffer.allocUnsafeSlow(LEAST_BYTES);
  #records: Buffer = Buffer.allocUnsafeSlow(LEAST_BYTES);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return this.#startOf(this.#size);
  }

  add({ body, rows }: Pick<Batch, 'body' | 'rows'>): void {
    const start = this.bytes;
    this.#body = withRoom(this.#body, start, body.length);
    this.#records = withRoom(this.#records, this.#size * RECORD_BYTES, rows.length * RECORD_BYTES);
    this.#body.set(body, start);
    let end = 0;
    for (const { hash } of rows) {
      const at = this.#size++ * RECORD_BYTES;
      end += 2 + body.readUInt16BE(end);
      this.#records.write(hash, at, HASH_BYTES, 'base64url');
      this.#records.writeUInt32BE(start + end, at + HASH_BYTES);
    }
  }

  /** Lent. */
  hash(index: number): Uint8Array {
    return this.#records.subarray(index * RECORD_BYTES, index * RECORD_BYTES + HASH_BYTES);
  }

  /** Lent: entries `from` up to `to`, as in an entry bundle. What is not there is left out. */
  bundled(from = 0, to = this.#size): Buffer {
    return this.#body.subarray(this.#startOf(from), this.#startOf(to));
  }

  /** The same entry by entry, as views of one copy. */
  entries(from: number, to: number): Uint8Array[] {
    const copy = Buffer.from(this.bundled(from, to));
    const entries: Uint8Array[] = [];
    for (let at = 0; at < copy.length; ) {
      const end = at + 2 + copy.readUInt16BE(at);
      entries.push(copy.subarray(at + 2, end));
      at = end;
    }
    return entries;
  }

  /** Forgets so many of the oldest. */
  drop(count: number): void {
    const dropped = this.#startOf(count);
    this.#body = without(this.#body, dropped, this.bytes);
    this.#records = without(this.#records, count * RECORD_BYTES, this.#size * RECORD_BYTES);
    this.#size -= count;
    for (let at = HASH_BYTES; at < this.#size * RECORD_BYTES; at += RECORD_BYTES)
      this.#records.writeUInt32BE(this.#records.readUInt32BE(at) - dropped, at);
  }

  #startOf(index: number): number {
    const before = Math.min(index, this.#size);
    return before <= 0 ? 0 : this.#records.readUInt32BE(before * RECORD_BYTES - 4);
  }
}

/** The same buffer or a larger one; what was lent of it stays as it is. */
function withRoom(buffer: Buffer, used: number, more: number): Buffer {
  if (used + more <= buffer.length) return buffer;
  const larger = Buffer.allocUnsafeSlow(2 * (used + more));
  buffer.copy(larger, 0, 0, used);
  return larger;
}

/** Without its first bytes; a smaller one where a burst has left it far larger than it was needed. */
function without(buffer: Buffer, dropped: number, used: number): Buffer {
  const enough = Math.max(LEAST_BYTES, 2 * used);
  const rest = buffer.length > 4 * enough ? Buffer.allocUnsafeSlow(enough) : buffer;
  buffer.copy(rest, 0, dropped, used);
  return rest;
}
