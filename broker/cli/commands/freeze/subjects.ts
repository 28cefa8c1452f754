/** Reads and prints the subjects of `lastmile freeze` and `lastmile unfreeze`. */

import { hash, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import { textIn } from '../../../evidence/shared/der-items.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import { FREEZE_KINDS } from '../../../state/freezes.ts';
import { readFileBytes } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import type { Frozen } from './freeze-follow-up.ts';

const MAX_CERTIFICATE_BYTES = 1 << 20;

export function kindArgument(more: readonly string[] = []): { help: string; choices: readonly string[] } {
  return { help: 'type of the subject', choices: [...FREEZE_KINDS, ...more] };
}

export const SUBJECT_HELP =
  'SPIFFE ID, key name, token name, trust domain, approver ID, allow rule ID, issuer name, claim as ISSUER:NAME=VALUE, a certificate file, or the hex SHA-256 of a certificate, public key, credential or piece of evidence';

export function outcomeLine({ kind, subject, log }: Omit<Frozen, 'warnings'>, state: string): string {
  return `${kind} ${printable(subject)} is ${state}${log ? `; log entry ${log.leafIndex}` : ''}`;
}

/** Reads a credential that is given as a PEM or DER file. The broker validates every other subject. */
export async function targetOf(
  context: CliContext,
  kind: string,
  subject: string,
): Promise<{ subject: string; credentialKey?: string }> {
  if (kind !== 'credential' || /^[0-9a-f]{64}$/.test(subject)) return { subject };
  if (subject === '' || !existsSync(resolve(context.cwd, subject))) return { subject };
  const file = await readFileBytes(context, subject, MAX_CERTIFICATE_BYTES);
  try {
    const { blocks, isCutOff } = pemCertificates([textIn(file, 'it') ?? '']);
    if (isCutOff) throw new Error('a certificate is cut off');
    const certificates = (blocks.length > 0 ? blocks : [file]).map((one) => new X509Certificate(one));
    const [leaf, ...others] = certificates.filter(({ ca }) => !ca);
    if (leaf === undefined) throw new Error('it has only CA certificates');
    if (others.length > 0) throw new Error('it has several leaf certificates');
    return { subject: hash('sha256', leaf.raw), credentialKey: credentialKeyOf(leaf.publicKey) };
  } catch (cause) {
    throw new CliError(EXIT.failed, `cannot use ${subject} as a credential: ${(cause as Error).message}`, {
      advice: 'give one PEM or DER file for each certificate, or its SHA-256',
      cause,
    });
  }
}
