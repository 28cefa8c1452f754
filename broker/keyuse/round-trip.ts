/** Checks a new ciphertext on the token that is responsible for it. */

import {
  AdapterError,
  type DecryptOperation,
  DeviceRefusal,
  isAmbiguousRejection,
  type OperationContext,
  withPerformed,
} from '../../hsm-adapters/adapter.ts';
import { sameBytes } from '../common/crypto/same-bytes.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';
import type { GuardedToken } from './guarded-token.ts';

interface RoundTrip {
  readonly version: KeyVersion;
  readonly plaintext: Uint8Array;
}

/**
 * Decrypts a ciphertext that was just produced. Returns a finding if the token gives another plaintext, or rejects it
 * but still decrypts the canary. Errors become `performed: unknown`, because the key was used.
 */
export async function roundTripFinding(
  token: GuardedToken,
  { version, plaintext }: RoundTrip,
  operation: DecryptOperation,
  context: OperationContext,
): Promise<string | undefined> {
  try {
    const opened = await token.decrypt(operation, context);
    const isSame = sameBytes(opened, plaintext);
    opened.fill(0);
    if (isSame) return undefined;
  } catch (error) {
    await assertWrongCiphertext(token, error, plaintext.length === 0);
  }
  return `a ciphertext of ${version.id} does not decrypt to its plaintext`;
}

export function isRejectedInput({ reason }: AdapterError): boolean {
  return reason === 'CIPHERTEXT_REJECTED' || reason === 'REQUEST_INVALID';
}

/** Throws unless the decryption's error shows that the ciphertext is wrong. */
async function assertWrongCiphertext(token: GuardedToken, error: unknown, isEmpty: boolean): Promise<void> {
  if (!(error instanceof AdapterError)) throw error;
  if (!isRejectedInput(error)) throw withPerformed(error, 'unknown');
  // A refusal, such as a quota, does not show that the ciphertext is wrong.
  if (error instanceof DeviceRefusal) throw new DeviceRefusal('SESSION_LIMIT', error, 'unknown');
  // The caller chooses the length, and must not be able to quarantine a token that cannot decrypt that length.
  if (isEmpty || error.ckr?.endsWith('_LEN_RANGE') === true)
    throw new DeviceRefusal('REQUEST_INVALID', error, 'unknown');
  if (isAmbiguousRejection(error)) throw new DeviceRefusal('SESSION_LIMIT', error, 'unknown');
  if (!(await token.decryptsCanary())) throw new DeviceRefusal('SESSION_LIMIT', error, 'unknown');
}
