/** Builds and opens passcode-protected records, as docs/reference/ciphertext-formats.md specifies. */

import { randomBytes, scrypt } from 'node:crypto';
import { type Bytes, joinedBytes } from './bytes.ts';
import { isGuessLimited } from './envelope/guess-limit.ts';
import { checkedBytes, checkedObject, checkedString } from './transport/arguments.ts';
import { invalidRequest, LastmileError } from './transport/errors.ts';

interface PasscodeInput {
  /** An A256GCM key with `maxDecryptions` in the policy. */
  readonly key: string;
  /** Normalised to NFKC, so that it does not depend on the keyboard. */
  readonly passcode: string;
  /** Rules see it and the audit log keeps it, so it must not depend on the passcode. */
  readonly encryptionContext?: Readonly<Record<string, string>>;
}

/** The input of `escrow`. */
export interface EscrowInput extends PasscodeInput {
  /** Up to 64 KiB. A string is encoded as UTF-8. */
  readonly secret: Uint8Array | string;
}

/** The input of `recover`. */
export interface RecoverInput extends PasscodeInput {
  readonly record: Uint8Array;
}

const SALT_BYTES = 16;
/** Part of the record format: other values would not open existing records. */
const SCRYPT = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 };

export async function escrowRequest(input: EscrowInput) {
  const { secret } = checkedObject(input, 'input');
  const plaintext =
    typeof secret === 'string' ? checkedString(secret, 'secret') : checkedBytes(secret, 'secret');
  const salt = randomBytes(SALT_BYTES);
  return { salt, request: { ...(await passcodeFields(input, salt)), plaintext } };
}

/** @throws LastmileError KEY_UNUSABLE if the broker would not limit guesses at this ciphertext */
export function joinRecord(salt: Uint8Array, ciphertext: Uint8Array): Bytes {
  if (isGuessLimited(ciphertext)) return joinedBytes([salt, ciphertext]);
  throw new LastmileError(
    'KEY_UNUSABLE',
    "the broker does not limit guesses for this key: set `maxDecryptions` in the policy's `keys` section",
    { code: 'FAILED_PRECONDITION', performed: 'yes' },
  );
}

export async function recoverRequest(input: RecoverInput) {
  const record = checkedBytes(checkedObject(input, 'input').record, 'record');
  const ciphertext = record.subarray(SALT_BYTES);
  if (!isGuessLimited(ciphertext))
    throw invalidRequest('`record` is damaged, or is not a result of `escrow`');
  return { ...(await passcodeFields(input, record.subarray(0, SALT_BYTES))), ciphertext };
}

async function passcodeFields({ key, passcode, encryptionContext }: PasscodeInput, salt: Uint8Array) {
  if (checkedString(passcode, 'passcode') === '') throw invalidRequest('`passcode` is empty');
  const associatedData = await new Promise<Uint8Array>((resolve, reject) =>
    scrypt(passcode.normalize('NFKC'), salt, 32, SCRYPT, (error, derived) =>
      error ? reject(error) : resolve(derived),
    ),
  );
  return { key, associatedData, ...(encryptionContext && { encryptionContext }) };
}
