/** Defines the kinds of hardware evidence, and the value that binds such evidence to a challenge and a client key. */

import { createHash } from 'node:crypto';

export const HARDWARE_KINDS = ['tpm', 'nitro', 'sgx', 'tdx'] as const;

export type HardwareKind = (typeof HARDWARE_KINDS)[number];

export function isHardwareKind(kind: string): kind is HardwareKind {
  return (HARDWARE_KINDS as readonly string[]).includes(kind);
}

/** Returns the 32 bytes that the hardware signs. `keyThumbprint` is the client key's RFC 7638 thumbprint, in base64url. */
export function evidenceBinding(challenge: Uint8Array, keyThumbprint: string): Buffer {
  const lines = ['lastmile-hardware-v1', Buffer.from(challenge).toString('hex'), keyThumbprint];
  return createHash('sha256').update(lines.join('\n')).digest();
}
