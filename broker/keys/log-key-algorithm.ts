/** The algorithms of the audit log's key: Ed25519, or ES256 for devices without EdDSA. */

import { isP256Spki } from '../audit/tlog/note.ts';
import { Failure } from '../common/errors/failure.ts';
import type { KeyVersion } from './key-catalog.ts';

/** Follows a suggested command that creates an Ed25519 log key. */
export const OR_ES256 = '(ES256 on a token without EdDSA)';

/** `publicKey` is the SubjectPublicKeyInfo of a version of the log key. */
export function logKeyAlgorithm(publicKey: Uint8Array): 'Ed25519' | 'ES256' {
  return isP256Spki(publicKey) ? 'ES256' : 'Ed25519';
}

/** @throws Failure REQUEST_INVALID unless a key with these settings can sign checkpoints */
export function checkLogKeySettings({
  name,
  algorithms: [algorithm],
  verify,
}: Pick<KeyVersion, 'name' | 'algorithms' | 'verify'>): void {
  if (algorithm !== 'Ed25519' && algorithm !== 'ES256')
    throw new Failure(
      'REQUEST_INVALID',
      `${name} signs the checkpoints of the log: its algorithm is Ed25519 or ES256, not ${algorithm}`,
    );
  if (verify !== 'always')
    throw new Failure(
      'REQUEST_INVALID',
      `verify: ${verify} is refused for ${name}: the broker verifies every checkpoint signature`,
    );
}
