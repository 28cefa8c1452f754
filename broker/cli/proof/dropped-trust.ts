/** Compares a new trust file with the one that it replaces. */

import { createPublicKey } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { ApproverKey } from '../../../policy/quorum.ts';
import { keyFingerprint } from '../../approvals/signatures/ssh-wire.ts';
import { formatVerifierKey } from '../../audit/tlog/note.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import { passkeyFingerprint } from '../../common/text/passkey-fingerprint.ts';
import { publicKeySha256, type Trust } from '../../evidence/proof/trust-file.ts';
import type { CliContext } from '../shared/context.ts';
import { readTrust } from './read-trust.ts';

/** Returns a warning for everything that `file` trusts and `next` does not. */
export async function droppedTrustWarnings(
  context: CliContext,
  file: string | undefined,
  next: Trust,
): Promise<string[]> {
  if (file === undefined || file === '-') return [];
  const status = await stat(resolve(context.cwd, file)).catch(() => undefined);
  if (!status?.isFile() || status.size === 0) return [];
  let previous: Trust;
  try {
    previous = await readTrust(context, file);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return [
      `cannot tell which keys are dropped: the previous ${file} was unreadable or not a valid trust file`,
    ];
  }
  const dropped = [...trustedItems(previous).difference(trustedItems(next))];
  if (dropped.length === 0) return [];
  return [
    ...dropped.map((item) => `dropped from ${file}: ${item}`),
    'the gate will refuse releases that need a dropped item; to keep one, add it to the inputs and repeat the command',
  ];
}

function trustedItems({ publicKeys, logKeys, passkeyOrigins, policy }: Trust): Set<string> {
  return new Set([
    ...publicKeys.map((key) => `signing key sha256:${publicKeySha256(key)}`),
    ...logKeys.map((key) => `log key ${formatVerifierKey(key)}`),
    ...policy.approvers.flatMap(({ id, keys }) =>
      keys.map((key) => `${key.method} key ${fingerprintOf(key)} of the approver ${id}`),
    ),
    ...policy.rules.map(({ id }) => `rule ${id}`),
    ...passkeyOrigins.map((origin) => `passkey origin ${origin}`),
  ]);
}

/** Ignores an SSH key's comment, and the order of a JWK's members. */
function fingerprintOf({ method, publicKey }: ApproverKey): string {
  if (method === 'webauthn') return passkeyFingerprint(publicKey);
  if (method === 'sshsig') {
    return keyFingerprint(Buffer.from(publicKey.trim().split(/\s+/)[1] ?? '', 'base64'));
  }
  try {
    return `sha256:${publicKeySha256(createPublicKey({ key: JSON.parse(publicKey), format: 'jwk' }))}`;
  } catch {
    // The policy's loader checks only the form of a JWK.
    return publicKey;
  }
}
