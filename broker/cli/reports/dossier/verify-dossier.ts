/** Implements `audit verify --dossier`, which checks a dossier's receipts and key attestations offline. */

import { isKeyName } from '../../../../policy/names/key-name.ts';
import { CATALOG_RECORD } from '../../../audit/entry/entry-details.ts';
import type { Entry } from '../../../audit/entry/entry-format.ts';
import { parseTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import {
  attestationSummary,
  keyStatement,
  NO_PUBLIC_KEY,
  NOT_COVERED,
  rootsOf,
} from '../../../evidence/reports/dossier/attestation-text.ts';
import type { Attestation, AttestedVersion } from '../../../evidence/reports/dossier/attested-versions.ts';
import { checkAttestations, provenEntries } from '../../../evidence/reports/dossier/check-dossier.ts';
import { enclosureIn } from '../../../evidence/reports/dossier/enclosure.ts';
import {
  checkExpectations,
  type Expectations,
  expectationText,
  requireExpected,
} from '../../../evidence/reports/dossier/expectations.ts';
import { keysInEntries } from '../../../evidence/reports/dossier/public-keys.ts';
import type { Receipt } from '../../../evidence/reports/dossier/receipts.ts';
import { requireAttested } from '../../../evidence/reports/dossier/verdict.ts';
import { repeatable } from '../../input/arguments.ts';
import { readTextFile } from '../../input/files.ts';
import { readTrustOptions, type TrustFlags } from '../../input/witness-policy.ts';
import type { Answer } from '../../runner/answer.ts';
import type { CliContext } from '../../shared/context.ts';
import { list, paragraph } from '../../shared/layout.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable, table } from '../../shared/output.ts';
import { type ATTESTATION_TRUST, readEvidenceFiles, warnOfPrivateKeys } from './evidence-files.ts';
import { readPublicKeyDigests } from './public-key-files.ts';

export const EXPECTATIONS = {
  '--expect-key <name>': 'exit with 4 unless the dossier is about this key, and no other',
  '--expect-public-key <file>': repeatable(
    'exit with 5 unless the dossier attests each public key in this file: PEM, DER, a certificate, a JWKS or OpenSSH; repeatable',
  ),
} as const;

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
  const entries = provenEntries(receipts, file, verifierKeys, witnessPolicy);
  const roots = await readEvidenceFiles(context, flags.attestationRoot);
  const attestation = checkAttestations(attestationFiles, roots, entries, (enclosed, given) => {
    warnOfPrivateKeys(context, enclosed, IN_DOSSIER);
    warnOfPrivateKeys(context, given, 'it was not used; do not pass that file on');
  });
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

/** @throws CliError with exit code 2 */
async function readExpectations(
  context: CliContext,
  { expectKey: name, expectPublicKey }: FlagsOf<typeof EXPECTATIONS>,
): Promise<Expectations> {
  if (name !== undefined && !isKeyName(name)) {
    throw new CliError(EXIT.usage, `\`${printable(name)}\` is not a key name`, {
      advice: 'give --expect-key a name such as payments/jwt, without a version',
    });
  }
  const publicKeys = new Map<string, string>();
  for (const file of new Set(expectPublicKey)) {
    for (const sha256 of await readPublicKeyDigests(context, file)) publicKeys.set(sha256, file);
  }
  return { name, publicKeys: [...publicKeys].map(([sha256, file]) => ({ file, sha256 })) };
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
