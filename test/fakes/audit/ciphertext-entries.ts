/** Builds ciphertexts that only look real, and the audit entries of their uses. */

import { hash } from 'node:crypto';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { ciphertextHeader, joinCiphertext } from '../../../broker/keys/ciphertext.ts';
import { draftOf } from './audit-log-fixture.ts';

const KEY = 'shop/cards';
const bytesOf = (name: string, length: number): Buffer =>
  hash('shake256', name, { outputEncoding: 'buffer', outputLength: length });

/** The same `name` gives the same bytes. */
export function ciphertextOf(name: string, algorithm: 'A256GCM' | 'RSA-OAEP-256' = 'A256GCM'): Buffer {
  const header = ciphertextHeader(algorithm, KEY, 1);
  if (algorithm === 'A256GCM') return joinCiphertext(header, bytesOf(name, 12), bytesOf(name, 48));
  return joinCiphertext(header, Buffer.alloc(0), bytesOf(name, 256));
}

export function envelopeOf(wrapped: Buffer, version = 4, salt = ''): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(wrapped.length);
  return Buffer.concat([Buffer.from(`lastmile-envelope-v${version}\n`), length, wrapped, bytesOf(salt, 100)]);
}

/** Each record's id is its index. */
export function recordsOf(...values: Uint8Array[]): string {
  return values.map((value, id) => `${JSON.stringify({ id, ciphertext: value.toBase64() })}\n`).join('');
}

const digestOf = (bytes: Buffer | undefined): EntryDraft['input'] =>
  bytes && { kind: 'ciphertext', bytes: bytes.length, sha256: hash('sha256', bytes, 'base64url') };
const use = (workload: string, more: Partial<EntryDraft>): EntryDraft =>
  draftOf(workload, { key: KEY, performed: 'yes', ...more });

export function sealing(workload: string, wrapped: Buffer, more: Partial<EntryDraft> = {}): EntryDraft {
  return use(workload, { operation: 'generate-data-key', output: digestOf(wrapped), ...more });
}

export function decryption(
  workload: string,
  of: Buffer | undefined,
  more: Partial<EntryDraft> = {},
): EntryDraft {
  return use(workload, { operation: 'decrypt', input: digestOf(of), ...more });
}

export function rewrap(
  workload: string,
  from: Buffer,
  to: Buffer | undefined,
  more: Partial<EntryDraft> = {},
): EntryDraft {
  return use(workload, { operation: 're-encrypt', input: digestOf(from), output: digestOf(to), ...more });
}
