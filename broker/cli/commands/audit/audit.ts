/** Registers the `lastmile audit` subcommands, and implements `show` and `checkpoint`. */

import { hash as digest } from 'node:crypto';
import { type Command, Option } from 'commander';
import { MAX_POLICY_BYTES } from '../../../../policy/load/load.ts';
import { describeDigest } from '../../../audit/entry/digests.ts';
import type { DigestedContent } from '../../../audit/entry/entry.ts';
import { parseTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { leafHash } from '../../../audit/tlog/hash.ts';
import { parseNote } from '../../../audit/tlog/note.ts';
import { parseTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { describeQuorumResult, type QuorumResult } from '../../../audit/tlog/witness/quorum.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { LoggedEntry__Output } from '../../../proto/gen/lastmile/v1/LoggedEntry.ts';
import { count } from '../../input/arguments.ts';
import { readFileBytes, writeOutput } from '../../input/files.ts';
import { reportedVerifierKeys, verifierKeyOption } from '../../input/verifier-key.ts';
import { readTrustOptions, type TrustFlags, witnessPolicyOption } from '../../input/witness-policy.ts';
import type { Entry } from '../../investigation/query/entry-table.ts';
import { checkReceipt, checkReceiptWitnesses } from '../../shared/check-receipt.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { groupCommands, type HelpGroups } from '../../shared/help-groups.ts';
import { fields, json, printable, write } from '../../shared/output.ts';
import {
  contentIfAvailable,
  fetchStoredPolicy,
  formatApprovalCheck,
  requireValidApproval,
  verifyEntryApproval,
} from './approvals/audit-approvals.ts';
import { addAttestBroker } from './attest/attest-broker.ts';
import { addAuditBundle } from './bundle/bundle.ts';
import { addAuditMine } from './bundle/mine.ts';
import { addAuditFind } from './find.ts';
import { addAuditImpact } from './impact.ts';
import { addAuditAcceptGap } from './log/accept-gap.ts';
import { addAuditAccept } from './log/audit-accept.ts';
import { addAuditRotateKey } from './log/audit-rotate-key.ts';
import { addAuditVerifierKey } from './log/audit-verifier-key.ts';
import { addAuditVerify } from './log/audit-verify.ts';
import { addAuditEvidence } from './log/evidence.ts';
import { addAuditMonitor } from './monitor/monitor.ts';
import { addAuditOrigins } from './monitor/origins.ts';
import { addAuditPosture } from './posture.ts';
import { addAuditQuery } from './query/query.ts';
import { addAuditReindex } from './query/reindex.ts';
import { addAuditTail } from './query/tail.ts';
import { addAuditReconcile } from './reconcile/reconcile.ts';
import { addAuditReport } from './report.ts';
import { addAccessReview } from './review/access-review.ts';
import { addRelint } from './review/relint.ts';
import { addAuditCopy } from './storage/copy.ts';
import { withReceipt } from './storage/external-entry.ts';
import { addAuditFsck } from './storage/fsck.ts';
import { addAuditRestore } from './storage/restore.ts';

interface ShowFlags extends ConnectionFlags, TrustFlags {
  readonly entry?: string;
  readonly receipt?: string;
  readonly policy?: string;
}

interface CheckpointFlags extends ConnectionFlags {
  readonly heads?: boolean;
  readonly newest?: boolean;
  readonly out?: string;
}

/** The headings of `lastmile audit --help`. Commander orders headings and commands by registration, not by this table. */
const HELP_GROUPS: HelpGroups = {
  'Read entries:': ['query', 'find', 'tail', 'show', 'evidence', 'mine'],
  'Investigate and review:': [
    'impact',
    'report',
    'posture',
    'access-review',
    'relint',
    'reconcile',
    'acknowledge',
  ],
  'Export and verify:': [
    'bundle',
    'verify',
    'checkpoint',
    'monitor',
    'origins',
    'verifier-key',
    'attest-broker',
  ],
  'Maintain the log:': ['reindex', 'rotate-key', 'fsck', 'copy', 'restore', 'accept', 'accept-gap'],
};

export function addAudit(program: Command, context: CliContext): void {
  const audit = program
    .command('audit')
    .description(
      'Query, verify and maintain the audit log. For auditors; a workload can read its own entries with `mine`.',
    );
  addAuditQuery(audit, context);
  addAuditFind(audit, context);
  addAuditTail(audit, context);
  addShow(audit, context);
  addAuditImpact(audit, context);
  addAuditReport(audit, context);
  addAuditPosture(audit, context);
  addAuditEvidence(audit, context);
  addAuditBundle(audit, context);
  addAuditMine(audit, context);
  addAuditVerify(audit, context);
  addCheckpoint(audit, context);
  addAuditMonitor(audit, context);
  addAuditOrigins(audit, context);
  addAuditReindex(audit, context);
  addAccessReview(audit, context);
  addRelint(audit, context);
  addAuditVerifierKey(audit, context);
  addAttestBroker(audit, context);
  addAuditReconcile(audit, context);
  addAuditRotateKey(audit, context);
  addAuditFsck(audit, context);
  addAuditCopy(audit, context);
  addAuditRestore(audit, context);
  addAuditAccept(audit, context);
  addAuditAcceptGap(audit, context);
  groupCommands(audit, HELP_GROUPS);
}

interface ProvenEntry {
  readonly entry: Entry;
  readonly receipt: string;
  readonly treeSize: number;
  readonly witnessing: QuorumResult | undefined;
}

function parseEntry(logged: LoggedEntry__Output): Entry {
  try {
    return JSON.parse(Buffer.from(logged.entry).toString('utf8')) as Entry;
  } catch (cause) {
    throw new CliError(EXIT.unverified, `entry ${logged.leafIndex} is not JSON`, { cause });
  }
}

function addShow(audit: Command, context: CliContext): void {
  const command = audit
    .command('show')
    .summary('show and verify one entry')
    .description(
      'Show one entry after verifying its inclusion in the signed checkpoint. If it used an approval, also verify that enrolled approvers signed a request for exactly this operation. Exit code 4 if a check fails, 5 if a check cannot be run.',
    )
    .argument('<leaf>', 'leaf index of the entry', count)
    .option('--entry <file>', 'file with the exact entry, to prove an entry that the broker has pruned')
    .option('--receipt <file>', 'write the receipt (c2sp.org/tlog-proof@v1) to this file')
    .addOption(
      verifierKeyOption(
        'trusted verifier key of the log, or @FILE; default: the key that the broker reports',
      ),
    )
    .addOption(witnessPolicyOption())
    .option(
      '--policy <file>',
      'the policy that the entry names, to verify approvals if you may not read it from the broker',
    )
    .addHelpText('after', '\nExample:\n  lastmile audit show 17 --receipt 17.tlog-proof\n')
    .action(async (leafIndex: number, flags: ShowFlags) => {
      const { verifierKeys: given, witnessPolicy } = await readTrustOptions(context, flags);
      const policy =
        flags.policy === undefined ? undefined : await readFileBytes(context, flags.policy, MAX_POLICY_BYTES);
      const shown = await withControlClient(context, flags, async (client) => {
        const verifierKeys = given ?? reportedVerifierKeys(await client.audit('GetCheckpoint', {}));
        const read = async (leaf: number): Promise<ProvenEntry> => {
          const { entry: logged, receipt } =
            flags.entry !== undefined && leaf === leafIndex
              ? await withReceipt(context, client, flags.entry, leaf)
              : await client.audit('GetEntry', { leafIndex: leaf });
          if (!logged) throw new CliError(EXIT.failed, `the log has no entry ${leaf}`);
          const treeSize = checkReceipt(receipt, leafHash(logged.entry), leaf, verifierKeys);
          return {
            entry: parseEntry(logged),
            receipt,
            treeSize,
            witnessing: checkReceiptWitnesses(receipt, witnessPolicy),
          };
        };
        const proven = await read(leafIndex);
        const approval = await verifyEntryApproval(
          { leafIndex, entry: proven.entry },
          {
            origin: originOf(proven.receipt),
            entry: async (leaf) => ({ leafIndex: leaf, entry: (await read(leaf)).entry }),
            policy: async (hash) =>
              policy === undefined ? await fetchStoredPolicy(client, hash) : givenPolicy(policy, hash),
            evidence: (digest) => contentIfAvailable(client.audit('GetEvidence', { digest })),
          },
        );
        return { ...proven, approval };
      });
      const { entry, receipt, treeSize, approval, witnessing } = shown;
      if (flags.receipt !== undefined) await writeOutput(context, flags.receipt, [Buffer.from(receipt)]);
      const trusted = given === undefined ? ', verified with the key that the broker reports' : '';
      const cosigned = witnessing === undefined ? '' : `${printable(describeQuorumResult(witnessing))}\n`;
      const digests = fields(
        ['input', 'output'].map((side) => [
          `${side} SHA-256`,
          describeDigest(entry[side] as DigestedContent | undefined),
        ]),
      );
      const text = `${json(entry)}${digests}${approval === undefined ? '' : formatApprovalCheck(approval)}included in the signed checkpoint of ${treeSize} entries${trusted}\n${cosigned}`;
      await write(
        context.stdout,
        flags.json === true ? json({ leafIndex, ...shown, approvals: approval?.votes ?? [] }) : text,
      );
      if (approval !== undefined) requireValidApproval(approval);
    });
  withConnection(command, context);
}

/** @throws CliError with exit code 2: a wrong or re-encoded file is no evidence against the entry */
function givenPolicy(bytes: Uint8Array, wanted: string): Uint8Array {
  const found = `sha256:${digest('sha256', bytes)}`;
  if (found === wanted) return bytes;
  throw new CliError(EXIT.usage, `--policy has the hash ${found}, but the entry names ${wanted}`, {
    advice: `give the exact bytes, which ${lastmile`policy show --hash ${wanted} --out FILE`} writes`,
  });
}

/** The receipt must already be verified. */
function originOf(receipt: string): string {
  return parseTreeHead(parseNote(parseTlogProof(receipt).checkpoint).text).origin;
}

function addCheckpoint(audit: Command, context: CliContext): void {
  const command = audit
    .command('checkpoint')
    .summary('print a signed checkpoint')
    .description(
      'Print a signed checkpoint of the audit log. Store it elsewhere to detect later truncation or rewriting of the entries that it covers.',
    )
    .option('--newest', 'print the last signed checkpoint instead of signing a new one over all entries')
    .addOption(
      new Option('--heads', 'first commit the per-subject chain heads in a log.heads entry').conflicts(
        'newest',
      ),
    )
    .option('--out <file>', 'output file; default standard output')
    .addHelpText('after', '\nExample:\n  lastmile audit checkpoint --out checkpoint.$(date +%F)\n')
    .action(async (flags: CheckpointFlags) => {
      const answer = await withControlClient(context, flags, (client) =>
        client.audit('GetCheckpoint', { fresh: flags.newest !== true, commitHeads: flags.heads === true }),
      );
      const { checkpoint, verifierKey } = answer;
      if (flags.json === true)
        await write(
          context.stdout,
          json({ checkpoint, verifierKey, verifierKeys: reportedVerifierKeys(answer) }),
        );
      if (flags.out !== undefined) await writeOutput(context, flags.out, [Buffer.from(checkpoint)]);
      else if (flags.json !== true) await write(context.stdout, printable(checkpoint, '\n'));
    });
  withConnection(command, context);
}
