/**
 * Encodes and parses `lastmile-ct-v1`, the output of Encrypt and GenerateDataKey. Numbers are big-endian.
 *
 *     "LMc1" · u16 header length · header · body
 *     header: u8 algorithm (1 A256GCM, 2 RSA-OAEP-256) · u32 key version · key name (UTF-8, to the header's end)
 *     body:   A256GCM: 12-byte IV · ciphertext · 16-byte tag;  RSA-OAEP-256: the RSA block
 *
 * If an HSM generated an IV of 13 to 16 bytes, the magic is "LMc2" and the body starts with a u8 IV length. The header
 * cannot hold that length, because it is authenticated before the token returns the IV.
 *
 * A ciphertext names its key and version, so decryption survives rotation. AES-GCM's associated data is
 * `lastmile-ct-v1` · u16 header length · header · the caller's data, so the header is authenticated.
 */

import type { Algorithm } from '../../hsm-adapters/algorithms.ts';

interface Ciphertext {
  readonly algorithm: 'A256GCM' | 'RSA-OAEP-256';
  readonly key: string;
  readonly version: number;
  readonly iv: Uint8Array;
  readonly sealed: Uint8Array;
}

const MAGIC = Buffer.from('LMc1');
const DOMAIN = Buffer.from('lastmile-ct-v1');
const LONG_IV_MAGIC = Buffer.from('LMc2');
const IV_BYTES = 12;
const MAX_IV_BYTES = 16;
export const TAG_BYTES = 16;

/** Returns the length-prefixed header, which appears in both the ciphertext and the associated data. */
export function ciphertextHeader(algorithm: Algorithm, key: string, version: number): Buffer {
  const name = Buffer.from(key);
  const header = Buffer.alloc(2 + 5 + name.length);
  header.writeUInt16BE(5 + name.length, 0);
  header.writeUInt8(algorithm === 'A256GCM' ? 1 : 2, 2);
  header.writeUInt32BE(version, 3);
  name.copy(header, 7);
  return header;
}

export function associatedDataFor(header: Uint8Array, callers: Uint8Array): Buffer {
  return Buffer.concat([DOMAIN, header, callers]);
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
  if (kind === 1) {
    const [start, ivBytes] = hasLongIv ? [body + 1, input[body]!] : [body, IV_BYTES];
    // Each ciphertext has one encoding, because guards and the audit log identify it by its digest.
    if (hasLongIv && (ivBytes <= IV_BYTES || ivBytes > MAX_IV_BYTES)) return undefined;
    const end = start + ivBytes;
    if (input.length < end + TAG_BYTES + 1) return undefined;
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
