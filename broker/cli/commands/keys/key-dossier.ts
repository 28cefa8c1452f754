/** Defines `lastmile keys dossier`, which reports how a key was protected through its life. */

import { basename } from 'node:path';
import type { Command } from 'commander';
import { isKeyName } from '../../../../policy/names/key-name.ts';
import { parseEntry } from '../../../audit/entry/entry-format.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { KeyAttestation } from '../../../evidence/key-attestation/attestation.ts';
import { readEvidence, readRoots } from '../../../evidence/key-attestation/evidence-files.ts';
import {
  verifyAttestations,
  verifyContents,
  withoutOtherKeys,
} from '../../../evidence/key-attestation/verify.ts';
import { assess } from '../../../evidence/reports/dossier/assess.ts';
import { requireAllMatched } from '../../../evidence/reports/dossier/attested-versions.ts';
import { collectFacts, type KeyFacts } from '../../../evidence/reports/dossier/collect.ts';
import { type Dossier, dossierDocument } from '../../../evidence/reports/dossier/dossier-document.ts';
import { embeddedEvidence } from '../../../evidence/reports/dossier/embedded-evidence.ts';
import { keysInFacts } from '../../../evidence/reports/dossier/public-keys.ts';
import { fetchReceipts } from '../../../evidence/reports/dossier/receipts.ts';
import {
  attestationVerdict,
  requireAttested,
  unattestedText,
} from '../../../evidence/reports/dossier/verdict.ts';
import { repeatable } from '../../input/arguments.ts';
import { ALSO, clientOf, LIVE_HISTORY } from '../../investigation/query/open-history.ts';
import { dossierScreen } from '../../reports/dossier/dossier-screen.ts';
import {
  ATTESTATION_TRUST,
  readEvidenceFiles,
  warnOfPrivateKeys,
} from '../../reports/dossier/evidence-files.ts';
import {
  adviceFor,
  isBrief,
  REPORT_OPTIONS,
  REPORT_VIEWS,
  requireComplete,
  requireOneFormat,
} from '../../reports/report-output.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { screenText } from '../../shared/screen.ts';

const LEFT_OUT = 'the dossier leaves it out; do not pass that file on';

export function addKeyDossier(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('dossier', {
    description:
      "Report how a key was protected through its life. Covers the origin, attributes, tokens, custody, lifecycle, users and reconciliation of all versions, with receipts that verify offline, and states what it cannot prove. With --attestation, it checks the HSM's own statement that it generated the key. Exit code 4 if that statement is invalid, 5 if the dossier is incomplete.",
    arguments: { '<key>': 'key name' },
    options: {
      ...ALSO,
      '--archive <dir>': {
        ...repeatable('the archive of one of the logs, to include its pruned entries; repeatable'),
        defaultText: "the client profile's `archive`",
      },
      '--attestation <file>': repeatable(
        "a key attestation or its certificates, as the HSM vendor's tool wrote them; repeatable",
      ),
      ...ATTESTATION_TRUST,
      ...REPORT_OPTIONS,
    },
    examples: [
      'lastmile keys dossier payments/jwt',
      'lastmile keys dossier payments/jwt --out dossier.html',
      'lastmile keys dossier payments/jwt --attestation pkc.p7b --attestation-root vendor-root.pem --require-attestation',
    ],
    connection: LIVE_HISTORY,
    timeoutSeconds: 30,
    ...REPORT_VIEWS,
    prepare(input) {
      requireOneFormat(input);
      if (isKeyName(input.args.key)) return;
      throw new CliError(EXIT.usage, `\`${input.args.key}\` is not a key name`, {
        advice: 'give a name such as payments/jwt, without a version',
      });
    },
    async run(opened, { args: { key }, flags }) {
      const files = await readEvidenceFiles(context, flags.attestation);
      const roots = await readEvidenceFiles(context, flags.attestationRoot);
      const contents = readEvidence(files);
      const rootContents = readRoots(roots);
      warnOfPrivateKeys(context, [...contents, ...rootContents], LEFT_OUT);
      const now = new Date();
      const given = verifyContents(contents, rootContents, now);
      const data = await opened.history.report(async (logs): Promise<Dossier> => {
        const facts = await collectFacts(clientOf(opened), logs, key);
        const own = withoutOtherKeys(given, keysInFacts(facts));
        requireOwnEvidence(facts, own.attestations);
        const attestationFiles = embeddedEvidence(files, own.chains);
        // The verdict rests on what the auditor gets.
        const evidence = verifyAttestations(attestationFiles, roots, now);
        const receipts = await fetchReceipts(context, logs, facts);
        const entries = receipts.map(({ entry }) => parseEntry(Buffer.from(entry)));
        const attestation = attestationVerdict(entries, evidence, facts);
        const createdAt = new Date().toISOString();
        return {
          createdAt,
          ...assess(facts, attestation),
          ...facts,
          attestation,
          attestationFiles,
          receipts,
        };
      });
      const { out = '-' } = flags;
      return { data, document: dossierDocument(data, out === '-' ? 'FILE' : basename(out)) };
    },
    brief: ({ data }) => screenText(dossierScreen(data)),
    verdict({ data, document }, input) {
      const isRequired = input.flags.requireAttestation === true;
      // Standard output does not show the cause if the dossier goes to a file, and a gap ends the command first.
      const isCauseHidden = isRequired ? document.gaps.length > 0 : isEvidenceInFile(data, input.flags.out);
      if (isCauseHidden && !data.attestation.isComplete) context.warn?.(unattestedText(data.attestation));
      requireComplete(document.gaps.map(String), adviceFor(data), isBrief(input));
      if (isRequired) requireAttested(data.attestation);
    },
  });
}

function isEvidenceInFile({ attestationFiles }: Dossier, out = '-'): boolean {
  return attestationFiles.length > 0 && out !== '-';
}

function requireOwnEvidence(facts: KeyFacts, evidence: readonly KeyAttestation[]): void {
  const readable = facts.gaps.length > 0 ? ' in the records that you can read' : '';
  requireAllMatched(
    evidence,
    keysInFacts(facts),
    `no version of ${facts.key}${readable}`,
    "fetch the evidence for this key's objects: docs/guides/attest-a-key.md",
  );
}
