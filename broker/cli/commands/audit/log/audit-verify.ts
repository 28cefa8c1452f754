/** Implements `lastmile audit verify`, which verifies a whole audit log through a broker or from a directory. */

import type { Command } from 'commander';
import { parseTreeHead } from '../../../../audit/tlog/checkpoint.ts';
import { TlogError } from '../../../../audit/tlog/hash.ts';
import { parseNote } from '../../../../audit/tlog/note.ts';
import type { PublishedLog } from '../../../../audit/tlog/published.ts';
import {
  type LogReport,
  type Verdict,
  type VerifyLogOptions,
  verifyLog,
} from '../../../../audit/tlog/verify/verify-log.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { repeatable } from '../../../input/arguments.ts';
import { readTextFile } from '../../../input/files.ts';
import {
  logFromBroker,
  logFromDirectory,
  UNREADABLE_HINT,
  withReadProgress,
} from '../../../input/log-entries.ts';
import { ORIGINS_KEY } from '../../../input/origins.ts';
import { withReadAhead } from '../../../input/read-ahead.ts';
import {
  EARLIER_KEY,
  newestCheckpoint,
  readVerifierKeys,
  reportedVerifierKeys,
  verifierKeyOptions,
} from '../../../input/verifier-key.ts';
import { readTrustOptions, WITNESS_POLICY } from '../../../input/witness-policy.ts';
import { ATTESTATION_TRUST } from '../../../reports/dossier/evidence-files.ts';
import { EXPECTATIONS, verifyDossier } from '../../../reports/dossier/verify-dossier.ts';
import { ANSWER, type Answer } from '../../../runner/answer.ts';
import { CONTROL, type Connect, onDemand } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fieldsOnTerminal, wrappedOnTerminal } from '../../../shared/layout.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { printable } from '../../../shared/output.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../../../shared/unused-options.ts';
import { verifyTrustedBundle } from '../bundle/verify.ts';
import { ACCEPT_WITHHELD } from '../bundle/withheld.ts';

const MAX_CHECKPOINT_BYTES = 1024 * 1024;

interface Verification {
  readonly report: LogReport;
  readonly isKeyFromBroker: boolean;
  readonly missingFileHint: string;
}

const OPTIONS = {
  '--approvals': "list each of a bundle's approved uses, with its approvers and bound claims",
  ...ACCEPT_WITHHELD,
  '--directory <dir>': "a copy of the log, or the broker's audit directory",
  '--dossier <file>': 'verify the receipts and key attestations in this key dossier offline instead',
  ...ATTESTATION_TRUST,
  ...EXPECTATIONS,
  ...verifierKeyOptions(
    'verifier key of the log, or @FILE; key lists are followed from it; required for exit code 0',
  ),
  ...WITNESS_POLICY,
  ...ORIGINS_KEY,
  ...EARLIER_KEY,
  '--checkpoint <file>': repeatable(
    'a checkpoint that you stored earlier, which the log must extend; repeatable',
  ),
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addAuditVerify(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('verify', {
    summary: 'verify the whole log or an audit bundle',
    description:
      "Verify the whole audit log: recompute the tiles from the entries, check the signed checkpoint, and check that no subject's entries are missing. With --directory no broker is needed, and the log may grow during the check. Exit code 4 if the log is invalid, 5 if it is valid but incomplete, such as a partial copy, or if only the broker vouches for its key.",
    arguments: { '[bundle]': 'verify this audit bundle offline instead, and report the limits of its proof' },
    options: OPTIONS,
    examples: [
      'lastmile audit verify --verifier-key @log.vkey',
      'lastmile audit verify payments.bundle --verifier-key @log.vkey',
      'lastmile audit verify --dossier dossier.html --verifier-key @log.vkey',
      'lastmile audit verify --dossier dossier.html --verifier-key @log.vkey --attestation-root vendor-root.pem',
      'lastmile audit verify --directory /mnt/evidence/log --verifier-key @log.vkey --checkpoint kept/checkpoint.2026-11-01',
    ],
    connection: onDemand(CONTROL),
    prepare: ({ args, flags, command }) => checkOptions(args.bundle, flags, command),
    async run(connect, { args: { bundle }, flags }) {
      if (flags.dossier !== undefined) return await verifyDossier(context, flags.dossier, flags);
      if (bundle !== undefined) return await verifyTrustedBundle(context, bundle, flags);
      if (flags.directory !== undefined) {
        return answerOf(await verifyDirectory(context, flags, flags.directory));
      }
      return answerOf(await verifyOnline(context, flags, connect));
    },
    ...ANSWER,
  });
}

function checkOptions(bundle: string | undefined, flags: Flags, asGiven: Command): void {
  if (flags.dossier !== undefined) {
    if (bundle !== undefined) throw new CliError(EXIT.usage, 'give either a bundle or --dossier');
    rejectConnectionOptions(asGiven, 'a dossier is verified without a broker');
    rejectUnusedOptions(
      asGiven,
      ['directory', 'checkpoint', 'earlierKey', 'originsKey', 'approvals', 'acceptWithheld'],
      'it does not apply to a dossier',
    );
    return;
  }
  rejectUnusedOptions(
    asGiven,
    ['attestationRoot', 'requireAttestation', 'expectKey', 'expectPublicKey'],
    'it applies only to a dossier',
  );
  if (bundle !== undefined) {
    rejectConnectionOptions(asGiven, 'a bundle is verified without a broker');
    rejectUnusedOptions(
      asGiven,
      ['directory', 'checkpoint', 'earlierKey'],
      'it applies to a whole log, not a bundle',
    );
    return;
  }
  rejectUnusedOptions(asGiven, ['originsKey', 'approvals', 'acceptWithheld'], 'it applies only to a bundle');
  if (flags.directory !== undefined)
    rejectConnectionOptions(asGiven, '--directory does not contact a broker');
}

function answerOf(verification: Verification): Answer {
  const { isKeyFromBroker } = verification;
  const report = isKeyFromBroker ? unproven(verification.report) : verification.report;
  return {
    json: { ...report, isKeyFromBroker },
    text: () => reportText(report, isKeyFromBroker),
    omissions: [
      ...Object.entries(report.leftOut).map(([kind, count]) => ({
        what: `more findings of the kind ${kind}`,
        count,
      })),
      { what: 'more reconciliation findings', count: report.reconciliation.omitted },
    ],
    verdict: () => requireValidLog(verification),
  };
}

/** Whoever forges a whole log also reports the key that verifies it. */
function unproven(report: LogReport): LogReport {
  return report.verdict === 'sound' ? { ...report, verdict: 'incomplete', isSound: false } : report;
}

function requireValidLog({ report, isKeyFromBroker, missingFileHint }: Verification): void {
  if (report.verdict === 'changed') {
    throw new CliError(EXIT.unverified, 'audit log verification failed', {
      advice: 'preserve all files, and call the security team',
    });
  }
  if (report.verdict === 'incomplete') {
    throw new CliError(EXIT.incomplete, 'the audit log is incomplete; the parts that are present are valid', {
      advice: report.findings.some(({ kind }) => kind === 'unreadable-file')
        ? UNREADABLE_HINT
        : missingFileHint,
    });
  }
  if (isKeyFromBroker) {
    const message = 'the log matches the key that the broker itself reports, as a forged log would too';
    throw new CliError(EXIT.incomplete, message, {
      advice: `give the key that you kept, as in --verifier-key @log.vkey; if you have none yet, save it with ${lastmile`audit verifier-key --out log.vkey`}`,
    });
  }
}

async function verifyOnline(
  context: CliContext,
  flags: Flags,
  connect: Connect<ControlClient>,
): Promise<Verification> {
  const { verifierKeys: given, witnessPolicy } = await readTrustOptions(context, flags);
  const before = await readStoredCheckpoints(context, flags);
  return await connect(async (client) => {
    const named = reportedVerifierKeys(await newestCheckpoint(client));
    const log = withReadProgress(context, withReadAhead(logFromBroker(client)));
    const report = await verifyLog({ ...log, verifierKeys: given ?? named, witnessPolicy, ...before });
    return { report, isKeyFromBroker: given === undefined, missingFileHint: log.missingFileHint };
  });
}

async function verifyDirectory(context: CliContext, flags: Flags, directory: string): Promise<Verification> {
  const { verifierKeys, witnessPolicy } = await readTrustOptions(context, flags);
  if (verifierKeys === undefined) {
    throw new CliError(EXIT.usage, "the log's signature cannot be checked without its verifier key", {
      advice: `give the key that you kept, as in --verifier-key @log.vkey; ${lastmile`audit verifier-key`} gets it from a running broker`,
    });
  }
  const before = await readStoredCheckpoints(context, flags);
  const log = withReadProgress(context, logFromDirectory(context, directory));
  await requireLogDirectory(log, directory);
  const report = await verifyLog({ ...log, verifierKeys, witnessPolicy, ...before });
  return { report, isKeyFromBroker: false, missingFileHint: log.missingFileHint };
}

async function readStoredCheckpoints(
  context: CliContext,
  { checkpoint, earlierKey }: Flags,
): Promise<Pick<VerifyLogOptions, 'keptCheckpoints' | 'earlierKeys'>> {
  const earlierKeys = await readVerifierKeys(context, earlierKey);
  const keptCheckpoints = await Promise.all(
    checkpoint.map(async (file) => ({
      name: file,
      note: keptCheckpoint(await readTextFile(context, file, MAX_CHECKPOINT_BYTES), file),
    })),
  );
  return { keptCheckpoints, earlierKeys };
}

/** Restores the final newline, which editors drop or repeat. A file that is no checkpoint is a usage error. */
function keptCheckpoint(text: string, file: string): string {
  const note = `${text.trim()}\n`;
  try {
    parseTreeHead(parseNote(note).text);
    return note;
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(
      EXIT.usage,
      `\`${file}\` is not a checkpoint (${cause.message}); the log was not checked`,
      {
        advice: `give a file that ${lastmile`audit checkpoint --out FILE`} wrote`,
        cause,
      },
    );
  }
}

/** @throws CliError with exit code 2 for a wrong path, and for a copy made in text mode */
async function requireLogDirectory(log: PublishedLog, directory: string): Promise<void> {
  const head = (await log.read('checkpoint')) ?? (await log.read('treehead'));
  if (head === undefined && (await log.list?.('tile'))?.length === 0)
    throw new CliError(EXIT.usage, `${directory} does not exist or contains no audit log`, {
      advice: 'give the directory that has checkpoint and tile/, such as audit.directory or BACKUP/log',
    });
  if (head !== undefined && /^([^\r\n]*\r\n)+$/.test(Buffer.from(head).toString()))
    throw new CliError(
      EXIT.usage,
      `the line ends in ${directory} were converted to CRLF; the log was not checked`,
      {
        advice: 'copy the directory again in binary mode; with git, turn core.autocrlf off',
      },
    );
}

const RESULTS: Readonly<Record<Verdict, string>> = {
  sound: 'valid',
  incomplete: 'INCOMPLETE',
  changed: 'INVALID',
};

function commitmentsText({ count, newest }: LogReport['commitments']): string {
  if (newest === undefined)
    return 'none yet; the broker writes one periodically, so that each caller can check its own entries';
  return `${count} verified, the last at entry ${newest.leaf}`;
}

function reportText(report: LogReport, isKeyFromBroker: boolean): string {
  const signature = report.isSignatureVerified
    ? `verified${isKeyFromBroker ? ', with the key that the broker itself reports' : ''}`
    : 'not verified';
  const summary = fieldsOnTerminal([
    ['log', report.origin],
    ['entries', report.entries],
    ['callers', report.subjects],
    ['completeness proofs', commitmentsText(report.commitments)],
    ['checkpoint', `over ${report.checkpointSize} entries, signature ${signature}`],
    ['root hash', report.rootHash],
    ...report.cosigners.map(
      ({ name, time }) => ['witness', `${name}, over ${report.witnessedSize} entries, at ${time}`] as const,
    ),
    ...report.currentKeys.map((key) => ['current key', key] as const),
    ...report.kept.map(({ name, treeSize }) => ['extends', `${name}, over ${treeSize} entries`] as const),
    ['result', RESULTS[report.verdict]],
  ]);
  const findings = report.findings.map(({ severity, message, leafIndex }) => {
    const where = leafIndex === undefined ? '' : ` (entry ${leafIndex})`;
    return `${severity}: ${printable(message)}${where}\n`;
  });
  const { lines, omitted } = report.reconciliation;
  // The runner reports the omission, which the last line would repeat.
  const listed = omitted === 0 ? lines : lines.slice(0, -1);
  const reconciled = listed.map((line) => `${printable(line)}\n`);
  return summary + wrappedOnTerminal(reconciled.join('') + findings.join(''));
}
