/** Reads key attestations and their roots from the files that a user names. */

import { type EvidenceFile, MAX_ARCHIVE_BYTES } from '../../../evidence/key-attestation/attestation.ts';
import type { FileContents } from '../../../evidence/key-attestation/evidence-files.ts';
import { repeatable } from '../../input/arguments.ts';
import { readFileBytes } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';

/** The options that a dossier and its offline check share. */
export const ATTESTATION_TRUST = {
  '--attestation-root <file>': repeatable(
    "an HSM vendor's root certificate for key attestations, which you got from the vendor; repeatable",
  ),
  '--require-attestation': 'exit with 5 unless every version of the key is attested',
} as const;

export async function readEvidenceFiles(
  context: CliContext,
  names: readonly string[],
): Promise<EvidenceFile[]> {
  const files: EvidenceFile[] = [];
  for (const name of new Set(names)) {
    files.push({ name, bytes: await readFileBytes(context, name, MAX_ARCHIVE_BYTES) });
  }
  return files;
}

/** @param consequence says what became of the key, and what to do */
export function warnOfPrivateKeys(
  context: CliContext,
  files: readonly FileContents[],
  consequence: string,
): void {
  const names = files.filter(({ hasPrivateKey }) => hasPrivateKey).map(({ name }) => name);
  for (const name of new Set(names)) {
    context.warn?.(`\`${printable(name)}\` holds a private key: ${consequence}`);
  }
}
