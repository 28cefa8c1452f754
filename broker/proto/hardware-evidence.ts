/** Defines the value that binds hardware evidence to a challenge and a client key. */

import { createHash } from 'node:crypto';

/** Returns the 32 bytes that the hardware signs. `keyThumbprint` is the client key's RFC 7638 thumbprint, in base64url. */
export function evidenceBinding(challenge: Uint8Array, keyThumbprint: string): Buffer {
  const lines = ['lastmile-hardware-v1', Buffer.from(challenge).toString('hex'), keyThumbprint];
  return createHash('sha256').update(lines.join('\n')).digest();
}
