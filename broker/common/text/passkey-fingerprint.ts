/** Computes the fingerprint that the enrolment page shows for a passkey. */

import { hash } from 'node:crypto';

export function passkeyFingerprint(publicKey: string): string {
  return hash('sha256', Buffer.from(publicKey, 'base64url'));
}
