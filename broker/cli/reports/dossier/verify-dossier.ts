/** Implements `audit verify --dossier`, which checks a dossier's receipts and key attestations offline. */

import { CATALOG_RECORD } from '../../../audit/entry/entry-details.ts';
import { type Entry, parseEntry } from '../../../audit/entry/entry-format.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import { parseTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { EvidenceFile } from '../../../evidence/key-attestation/attestation.ts';
import { readEvidence, readRoots } from '../../../evidence/key-attestation/evidence-files.ts';
import { verifyContents, withoutOtherKeys } from '../../../evidence/key-attestation/verify.ts';
import {
  attestationSummary,
  keyStatement,
  NO_PUBLIC_KEY,
  NOT_COVERED,
  rootsOf,
} from '../../../evidence/reports/dossier/attestation-text.ts';
import {
  type Attestation,
  type AttestedVersion,
  requireAllMatched,
} from '../../../evidence/reports/dossier/attested-versions.ts';
import { LOG_PUBLIC_KEYS } from '../../../evidence/reports/dossier/causes.ts';
import { enclosureIn } from '../../../evidence/reports/dossier/enclosure.ts';
import { keysInEntries } from '../../../evidence/reports/dossier/public-keys.ts';
import type { Receipt } from '../../../evidence/reports/dossier/receipts.ts';
import { attestationVerdict, requireAttested } from '../../../evidence/reports/dossier/verdict.ts';
import { checkReceipt, checkReceiptWitnesses } from '../../../evidence/shared/check-receipt.ts';
import { readTextFile } from '../../input/files.ts';
import { readTrustOptions, type TrustFlags } from '../../input/witness-policy.ts';
import type { Answer } from '../../runner/answer.ts';
import type { CliContext } from '../../shared/context.ts';
import { list, paragraph } from '../../shared/layout.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable, table } from '../../shared/output.ts';
import { type ATTESTATION_TRUST, readEvidenceFiles, warnOfPrivateKeys } from './evidence-files.ts';
import {
  checkExpectations,
  type EXPECTATIONS,
  expectationText,
  readExpectations,
  requireExpected,
} from './expectations.ts';

type Flags = TrustFlags & FlagsOf<typeof ATTESTATION_TRUST & typeof EXPECTATIONS>;

const MAX_FILE_BYTES = 256 * 1024 * 1024;
const LIMIT =
  'Receipts cannot prove that the dossier omits no version or public key. Give the public keys that you rely on with --expect-public-key.';
const IN_DOSSIER = "it is in the dossier, so tell the dossier's author to replace that key";

/** Lists the proven entries, because the rest of a dossier is not signed. */
export async function verifyDossier(context: CliContext, file: string, flags: Flags): Promise<Answer> {
  const { verifierKeys, witnessPolicy } = await readTrustOptions(context, flags);
  if (verifierKeys === undefined) {
    throw new CliError(EXIT.usage, 'a dossier can only be verified with a key from a trusted source', {
      advice: `give --verifier-key with the key that you kept from ${lastmile`audit verifier-key`}, not one that came with the dossier`,
    });
  }
  const expectations = await readExpectations(context, flags);
  const { receipts, attestationFiles } = enclosureIn(await readTextFile(context, file, MAX_FILE_BYTES), file);
  const entries = receipts.map(({ leaf, entry, receipt }) => {
    checkReceipt(receipt, leafHash(Buffer.from(entry)), leaf, verifierKeys);
    checkReceiptWitnesses(receipt, witnessPolicy);
    return parseEntry(Buffer.from(entry));
  });
  if (entries.length === 0) {
    throw new CliError(EXIT.incomplete, `\`${file}\` has no receipts, so nothing was verified`);
  }
  const roots = await readEvidenceFiles(context, flags.attestationRoot);
  const attestation = checkAttestations(context, attestationFiles, roots, entries);
  const isRequired = flags.requireAttestation === true;
  const expected = checkExpectations(expectations, attestation);
  const sentences = expectationText(expected);
  const isAsked = roots.length > 0 || isRequired || sentences.length > 0;
  return {
    json: { entries, attestation, expected },
    text: () =>
      receiptsText(receipts, entries) + (isAsked ? attestationText(attestation, entries, sentences) : ''),
    verdict() {
      requireExpected(expected);
      if (isRequired) requireAttested(attestation);
    },
  };
}

/** @param entries only those with a verified receipt */
function checkAttestations(
  context: CliContext,
  files: readonly EvidenceFile[],
  roots: readonly EvidenceFile[],
  entries: readonly Entry[],
): Attestation {
  const contents = readEvidence(files);
  const rootContents = readRoots(roots);
  warnOfPrivateKeys(context, contents, IN_DOSSIER);
  warnOfPrivateKeys(context, rootContents, 'it was not used; do not pass that file on');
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

function receiptsText(receipts: readonly Receipt[], entries: readonly Entry[]): string {
  const origins = receipts.map(({ receipt }) => parseTlogProof(receipt).checkpoint.split('\n', 1)[0]);
  const hasSeveralLogs = new Set(origins).size > 1;
  const rows = entries.map((entry, i) => [
    hasSeveralLogs ? `${origins[i]} #${entry.leaf}` : entry.leaf,
    entry.time,
    entry.operation,
    entry.key ?? '',
    entry.operation === CATALOG_RECORD ? entry.decision : (entry.reason ?? entry.decision),
    entry.subject,
  ]);
  return `${table(['ENTRY', 'TIME', 'OPERATION', 'KEY', 'RESULT', 'SUBJECT'], rows)}
${entries.length} receipts are valid: these entries are in the signed audit log.
The dossier's text is not signed. Compare it with these entries, which --json prints in full.
`;
}

/** Ends with its conclusion, which the long table of receipts would push off the screen. */
function attestationText(
  attestation: Attestation,
  entries: readonly Entry[],
  expected: readonly string[],
): string {
  const parts = [
    ...attestation.versions.map(versionText),
    list('Roots', rootsOf(attestation)),
    paragraph('', [NOT_COVERED, LIMIT].join(' ')),
    paragraph(
      'Conclusion: ',
      [attestationSummary(attestation, ' in these receipts'), ...expected, ...softwareWarnings(entries)].join(
        ' ',
      ),
      2,
    ),
  ];
  return `\n${parts.filter((part) => part !== '').join('\n')}`;
}

function versionText(attested: AttestedVersion): string {
  const statements = attested.keys.map(
    (one) => `  public key SHA-256 ${printable(one.sha256)}\n${paragraph('    ', keyStatement(one))}`,
  );
  const lines = statements.length > 0 ? statements : [paragraph('  ', NO_PUBLIC_KEY)];
  return `${printable(attested.key)}@${attested.version}\n${lines.join('')}`;
}

function softwareWarnings(entries: readonly Entry[]): string[] {
  if (!keysInEntries(entries).some(({ isOnSoftware }) => isOnSoftware)) return [];
  return ['A software token has held this key, so anyone with its files and PIN can have a copy.'];
}
