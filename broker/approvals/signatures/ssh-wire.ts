/** Turns an approver's SSH public key into a key that can verify signatures. */

import { createHash, createPublicKey, type KeyObject } from 'node:crypto';
import { parseSshKey, SshFormatError, type SshKey } from '../../../policy/load/ssh-key.ts';
import { rsaProblem } from '../../../policy/names/rsa-limits.ts';

export interface SshPublicKey extends SshKey {
  readonly blob: Buffer;
  readonly key: KeyObject;
}

/** @throws SshFormatError */
export function parseSshPublicKey(line: string): SshPublicKey {
  if (line.length > 8192) throw new SshFormatError('is too long for a public key');
  const parsed = parseSshKey(line);
  const members = Object.entries(parsed.material).map(([name, value]) => [
    name,
    typeof value === 'string' ? value : Buffer.from(value).toString('base64url'),
  ]);
  let key: KeyObject;
  try {
    key = createPublicKey({ key: Object.fromEntries(members), format: 'jwk' });
  } catch (cause) {
    throw new SshFormatError('is not a valid public key of its type', { cause });
  }
  const { modulusLength = 0, publicExponent = 0n } = key.asymmetricKeyDetails ?? {};
  const problem = parsed.type === 'ssh-rsa' ? rsaProblem(modulusLength, publicExponent) : undefined;
  if (problem !== undefined) throw new SshFormatError(`is an RSA key that ${problem}`);
  return { ...parsed, blob: Buffer.from(parsed.blob), key };
}

/** Returns the fingerprint in the format of `ssh-keygen -l`. */
export function keyFingerprint(blob: Uint8Array): string {
  return `SHA256:${createHash('sha256').update(blob).digest('base64').replace(/=+$/, '')}`;
}
