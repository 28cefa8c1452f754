/** Finds the part of a ciphertext or an envelope that the broker sees, and computes the digests that it logs for it. */

import { ByteSource } from '../../../client/envelope/byte-source.ts';
import { isSalted, MAX_CIPHERTEXT_BYTES, readHeader } from '../../../client/envelope/envelope.ts';
import { isTinkEnvelope } from '../../../client/envelope/format-hint.ts';
import { EnvelopeError } from '../../../client/envelope/frames.ts';
import { isGuessLimited } from '../../../client/envelope/guess-limit.ts';
import { sha256Text } from '../../../keys/algorithms.ts';
import { parseCiphertext } from '../../../keys/ciphertext.ts';

export interface StoredValue {
  /** The values that `input.sha256` can have in a request to decrypt it. Empty if it is unreadable. */
  readonly digests: readonly string[];
  /** The broker decrypts only its data key. */
  readonly isEnvelope?: boolean;
  /** Set if it may share its data key. A rewrap keeps the salt, so it tells another value from a copy. */
  readonly salt?: string | undefined;
}

const RECOVERY_SALT_BYTES = 16;
const TINK_KEYSET_PREFIX_BYTES = 5;
const TINK_LENGTH_BYTES = 4;

/** Returns undefined for other content. Of an envelope, `bytes` needs only the header. */
export async function storedValueOf(bytes: Buffer): Promise<StoredValue | undefined> {
  const start = bytes.subarray(0, MAX_CIPHERTEXT_BYTES);
  const header = await readHeader(ByteSource.of(start)).catch(ifDamaged);
  if (header !== undefined) {
    const salt = isSalted(header.version) ? header.salt.toString('base64') : undefined;
    return { digests: digestsOf(header.wrapped), isEnvelope: true, salt };
  }
  if (isTinkEnvelope(start)) return { digests: digestsOf(tinkWrappedKey(start)), isEnvelope: true };
  const recovery = start.subarray(RECOVERY_SALT_BYTES);
  const ciphertext = isGuessLimited(recovery) ? recovery : start;
  return parseCiphertext(ciphertext) && { digests: digestsOf(ciphertext) };
}

function ifDamaged(error: unknown): undefined {
  if (error instanceof EnvelopeError) return undefined;
  throw error;
}

function tinkWrappedKey(envelope: Buffer): Buffer {
  const framed = envelope.subarray(envelope[0] === 0 ? 0 : TINK_KEYSET_PREFIX_BYTES);
  return framed.subarray(TINK_LENGTH_BYTES, TINK_LENGTH_BYTES + framed.readUInt32BE());
}

/** RSA does not authenticate the header, so `decrypt-raw` opens the block alone, perhaps also without a leading zero. */
function digestsOf(ciphertext: Buffer): string[] {
  const parsed = parseCiphertext(ciphertext);
  if (parsed?.algorithm !== 'RSA-OAEP-256') return [sha256Text(ciphertext)];
  const shortest = parsed.sealed.subarray(parsed.sealed.findIndex((byte) => byte !== 0));
  return [...new Set([ciphertext, parsed.sealed, shortest].map(sha256Text))];
}

export interface StoredRow {
  readonly name: string;
  /** A record's `id`. */
  readonly id?: string | undefined;
  readonly stored: StoredValue;
  /** Why it is unreadable. */
  readonly problem?: string | undefined;
}

export interface StoredRows {
  readonly rows?: readonly StoredRow[];
  /** The records whose ciphertext is NULL. */
  readonly nulls?: number;
  /** Set instead of `rows` if the file seems to hold ciphertexts, but none can be read. */
  readonly doubt?: string;
}
