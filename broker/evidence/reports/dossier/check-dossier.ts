/** Checks a dossier's receipts and key attestations, without a broker. */

import { type Entry, parseEntry } from '../../../audit/entry/entry-format.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import type { WitnessPolicy } from '../../../audit/tlog/witness/policy.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { EvidenceFile } from '../../key-attestation/attestation.ts';
import { type FileContents, readEvidence, readRoots } from '../../key-attestation/evidence-files.ts';
import { verifyContents, withoutOtherKeys } from '../../key-attestation/verify.ts';
import { checkReceipt, checkReceiptWitnesses } from '../../shared/check-receipt.ts';
import { type Attestation, requireAllMatched } from './attested-versions.ts';
import { LOG_PUBLIC_KEYS } from './causes.ts';
import { keysInEntries } from './public-keys.ts';
import type { Receipt } from './receipts.ts';
import { attestationVerdict } from './verdict.ts';

/** @throws CliError unless the dossier has receipts, and all of them are valid */
export function provenEntries(
  receipts: readonly Receipt[],
  file: string,
  verifierKeys: readonly string[],
  witnessPolicy: WitnessPolicy | undefined,
): Entry[] {
  const entries = receipts.map(({ leaf, entry, receipt }) => {
    checkReceipt(receipt, leafHash(Buffer.from(entry)), leaf, verifierKeys);
    checkReceiptWitnesses(receipt, witnessPolicy);
    return parseEntry(Buffer.from(entry));
  });
  if (entries.length === 0) {
    throw new CliError(EXIT.incomplete, `\`${file}\` has no receipts, so nothing was verified`);
  }
  return entries;
}

/**
 * @param entries only those with a verified receipt
 * @param onRead receives the files' contents before any check can throw
 */
export function checkAttestations(
  files: readonly EvidenceFile[],
  roots: readonly EvidenceFile[],
  entries: readonly Entry[],
  onRead: (enclosed: readonly FileContents[], roots: readonly FileContents[]) => void,
): Attestation {
  const contents = readEvidence(files);
  const rootContents = readRoots(roots);
  onRead(contents, rootContents);
  if (files.length > 0 && roots.length === 0) {
    throw new CliError(EXIT.usage, "the dossier has key attestations, which need the HSM vendor's root", {
      advice:
        'give --attestation-root with a root that you got from the vendor, not one that came with the dossier',
    });
  }
  const held = keysInEntries(entries);
  const evidence = withoutOtherKeys(verifyContents(contents, rootContents, new Date()), held).attestations;
  requireAllMatched(
    evidence,
    held,
    "no version in the dossier's receipts",
    `get a new dossier: ${LOG_PUBLIC_KEYS}`,
  );
  return attestationVerdict(entries, evidence);
}
