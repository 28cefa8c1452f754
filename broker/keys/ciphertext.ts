/** Encodes and parses the output of Encrypt and GenerateDataKey, as docs/reference/ciphertext-formats.md specifies. */

import {
  type Algorithm,
  type EncryptionAlgorithm,
  isEncryptionAlgorithm,
} from '../../hsm-adapters/algorithms.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import type { EncryptionContext } from '../base/context-limits.ts';

export interface Ciphertext {
  readonly algorithm: EncryptionAlgorithm;
  readonly key: string;
  readonly version: number;
  readonly iv: Uint8Array;
  readonly sealed: Uint8Array;
}

const MAGIC = Buffer.from('LMc1');
const DOMAIN = Buffer.from('lastmile-ct-v1');
const CONTEXT_DOMAIN = Buffer.from('lastmile-ct-v2');
const LONG_IV_MAGIC = Buffer.from('LMc2');
export const IV_BYTES = 12;
/**
 * The algorithm byte of A256GCM under `maxDecryptions`. A broker that is too old to count guesses rejects it, and the
 * tag covers it.
 */
const GUESS_LIMITED = 3;
const FORMAT_BYTES = { A256GCM: 1, 'RSA-OAEP-256': 2 } satisfies Record<EncryptionAlgorithm, number>;
const MAX_IV_BYTES = 16;
export const TAG_BYTES = 16;

/** Returns the length-prefixed header, which appears in both the ciphertext and the associated data. */
export function ciphertextHeader(
  algorithm: Algorithm,
  key: string,
  version: number,
  isGuessLimited = false,
): Buffer {
  const name = Buffer.from(key);
  const header = Buffer.alloc(2 + 5 + name.length);
  header.writeUInt16BE(5 + name.length, 0);
  header.writeUInt8(formatByte(algorithm, isGuessLimited), 2);
  header.writeUInt32BE(version, 3);
  name.copy(header, 7);
  return header;
}

function formatByte(algorithm: Algorithm, isGuessLimited: boolean): number {
  if (!isEncryptionAlgorithm(algorithm)) throw new TypeError(`${algorithm} does not encrypt`);
  return algorithm === 'A256GCM' && isGuessLimited ? GUESS_LIMITED : FORMAT_BYTES[algorithm];
}

export function associatedDataFor(
  header: Uint8Array,
  callers: Uint8Array,
  context?: EncryptionContext,
): Buffer {
  if (context === undefined) return Buffer.concat([DOMAIN, header, callers]);
  const json = Buffer.from(canonicalize(context));
  return Buffer.concat([CONTEXT_DOMAIN, header, Uint8Array.of(json.length >> 8, json.length), json, callers]);
}

/** True if the bytes start like the output of `associatedDataFor`. */
export function isOwnAssociatedData(bytes: Uint8Array): boolean {
  return [DOMAIN, CONTEXT_DOMAIN].some((domain) => domain.equals(bytes.subarray(0, domain.length)));
}

/** Splits `IV ‖ ciphertext ‖ tag`, or one RSA block. `ivBytes` 0 selects the default. Returns undefined if malformed. */
export function splitRawCiphertext(
  bytes: Uint8Array,
  algorithm: string,
  ivBytes: number,
): Omit<Ciphertext, 'key' | 'version'> | undefined {
  const end = ivBytes || (algorithm === 'A256GCM' ? IV_BYTES : 0);
  const parts = { iv: bytes.subarray(0, end), sealed: bytes.subarray(end) };
  if (algorithm === 'RSA-OAEP-256' && end === 0) return { algorithm, ...parts };
  const isPlausible = end >= IV_BYTES && end <= MAX_IV_BYTES && parts.sealed.length >= TAG_BYTES;
  return algorithm === 'A256GCM' && isPlausible ? { algorithm, ...parts } : undefined;
}

/** True if the ciphertext with this header was created under `maxDecryptions`. */
export function needsGuessLimit(header: Uint8Array): boolean {
  return header[2] === GUESS_LIMITED;
}

/** False if the format cannot hold the IV, or if it is all zeros, as from a broken generator. */
export function isUsableIv(iv: Uint8Array): boolean {
  return iv.length >= IV_BYTES && iv.length <= MAX_IV_BYTES && iv.some((byte) => byte !== 0);
}

export function joinCiphertext(header: Uint8Array, iv: Uint8Array, sealed: Uint8Array): Buffer {
  if (iv.length > IV_BYTES)
    return Buffer.concat([LONG_IV_MAGIC, header, Uint8Array.of(iv.length), iv, sealed]);
  return Buffer.concat([MAGIC, header, iv, sealed]);
}

/** Returns undefined for any malformed input, so that the caller cannot learn which check failed. */
export function parseCiphertext(
  bytes: Uint8Array,
): (Ciphertext & { readonly header: Uint8Array }) | undefined {
  const input = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const hasLongIv = input.subarray(0, 4).equals(LONG_IV_MAGIC);
  if (input.length < 11 || !(hasLongIv || input.subarray(0, 4).equals(MAGIC))) return undefined;
  const length = input.readUInt16BE(4);
  const body = 6 + length;
  if (length < 6 || length > 5 + 128 || input.length <= body) return undefined;
  const header = input.subarray(4, body);
  const kind = input[6];
  const version = input.readUInt32BE(7);
  const key = input.toString('utf8', 11, body);
  if (Buffer.byteLength(key) !== length - 5) return undefined;
  if (kind === 1 || kind === GUESS_LIMITED) {
    const [start, ivBytes] = hasLongIv ? [body + 1, input[body]!] : [body, IV_BYTES];
    // Each ciphertext has one encoding, because guards and the audit log identify it by its digest.
    if (hasLongIv && (ivBytes <= IV_BYTES || ivBytes > MAX_IV_BYTES)) return undefined;
    const end = start + ivBytes;
    if (input.length < end + TAG_BYTES) return undefined;
    return {
      algorithm: 'A256GCM',
      key,
      version,
      iv: input.subarray(start, end),
      sealed: input.subarray(end),
      header,
    };
  }
  if (kind === 2 && !hasLongIv) {
    return {
      algorithm: 'RSA-OAEP-256',
      key,
      version,
      iv: input.subarray(0, 0),
      sealed: input.subarray(body),
      header,
    };
  }
  return undefined;
}
