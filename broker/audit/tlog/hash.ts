/** Implements Merkle tree hashing (RFC 9162, section 2.1.1) and strict parsing of hashes and tree sizes. */

import { hash } from 'node:crypto';

export const HASH_BYTES = 32;

/** Log data is malformed or fails verification. */
export class TlogError extends Error {
  override readonly name: string = 'TlogError';
}

export const EMPTY_ROOT: Uint8Array = hash('sha256', new Uint8Array(0), 'buffer');

// Scratch buffers. Reuse is safe because they never leave this module and all its code is synchronous.
let leaf = new Uint8Array(0);
const node = new Uint8Array(1 + 2 * HASH_BYTES);
node[0] = 1;

/** Goes through a string to use Buffer's pool, because a separate allocation costs more than the hash. */
function sha256(bytes: Uint8Array): Buffer {
  return Buffer.from(hash('sha256', bytes, 'binary'), 'latin1');
}

/** Returns SHA-256(0x00 || entry). */
export function leafHash(entry: Uint8Array): Buffer {
  if (leaf.length <= entry.length) leaf = new Uint8Array(2 * entry.length + 1);
  leaf.set(entry, 1);
  return sha256(leaf.subarray(0, entry.length + 1));
}

/** Returns the hash of an interior node: SHA-256(0x01 || left || right). */
export function nodeHash(left: Uint8Array, right: Uint8Array): Uint8Array {
  node.set(left, 1);
  node.set(right, 1 + HASH_BYTES);
  return sha256(node);
}

/** Returns the root over adjacent equal subtrees, of which the last may be smaller. @throws TlogError if empty */
export function combine(subtrees: readonly Uint8Array[]): Uint8Array {
  const [first] = subtrees;
  if (first === undefined) throw new TlogError('no subtree to combine');
  // Pairing by level and promoting an odd last node equals RFC 9162's split at the largest power of two.
  let level = subtrees;
  while (level.length > 1) {
    const next: Uint8Array[] = [];
    for (let i = 0; i < level.length; i += 2) {
      const left = level[i]!;
      const right = level[i + 1];
      next.push(right === undefined ? left : nodeHash(left, right));
    }
    level = next;
  }
  return level[0]!;
}

export function equalHashes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** True for a valid tree size or leaf index: a non-negative integer below 2^53. */
export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

/** Returns the largest power of two smaller than `size`, for size ≥ 2 (`k` in RFC 9162, section 2.1.1). */
export function splitPoint(size: number): number {
  let k = 1;
  while (k * 2 < size) k *= 2;
  return k;
}

/** Decodes padded base64 (RFC 4648, section 4). Rejects non-canonical encodings. */
export function decodeBase64(text: string): Uint8Array {
  const bytes = Buffer.from(text, 'base64');
  if (bytes.toString('base64') !== text) throw new TlogError('not canonical base64');
  return bytes;
}

/** Parses a decimal integer without a sign, leading zeros or an exponent. */
export function parseCount(text: string): number {
  const value = Number(text);
  if (!/^(0|[1-9][0-9]*)$/.test(text) || !isCount(value))
    throw new TlogError('not a decimal number below 2^53');
  return value;
}
