/** Implements `lastmile approvals`, which lists approval requests and votes on them. */

import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { quoteLines, wrapForTerminal } from '../../../../policy/names/display-text.ts';
import type { Branch } from '../../../../policy/quorum.ts';
import { describeBranches, formatBranches, stillNeeded } from '../../../../policy/rule/describe-quorum.ts';
import {
  ActError,
  type ApprovalRequest,
  contentProof,
  describeRequester,
  hasAttachment,
  parseApprovalRequest,
  reasonText,
  renderApprovalRequest,
} from '../../../approvals/request/approval-request.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Approval__Output } from '../../../proto/gen/lastmile/v1/Approval.ts';
import { positiveInteger, seconds } from '../../input/arguments.ts';
import { readFileBytes, writeOutput } from '../../input/files.ts';
import { confirm } from '../../shared/confirm.ts';
import { attests, type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { failureReportOf } from '../../shared/failure.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { approverSignature, type SignatureFlags } from './approver-signature.ts';
import { brokersId, fullIdOf, isIdOf } from './full-id.ts';
import { listOwnApprovals, withdrawOwnApproval } from './own-approvals.ts';

interface ListFlags extends ConnectionFlags {
  readonly all?: boolean;
  readonly own?: boolean;
}

interface ShowFlags extends ConnectionFlags {
  readonly signingInput?: boolean;
  readonly attachment?: string;
}

interface ApproveFlags extends ConnectionFlags, SignatureFlags {
  readonly approver?: string;
  readonly attachment?: string;
  readonly yes?: boolean;
}

const MAX_ATTACHMENT_BYTES = 1024 * 1024;
const OWN_HELP =
  'act as the requesting workload, on the workload listener (default for a profile with evidence)';
const WATCH_MS = 30_000;
const POLL_MS = 1000;

export function addApprovals(program: Command, context: CliContext): void {
  const approvals = program.command('approvals').description('Review and approve requests. For approvers.');
  addList(approvals, context);
  addShow(approvals, context);
  addApprove(approvals, context);
  addReject(approvals, context);
  addWatch(approvals, context);
  addWait(approvals, context);
  addWithdraw(approvals, context);
  addAcceptState(approvals, context);
}

function addList(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('list')
    .summary('list pending approval requests')
    .description(
      "List the approval requests that are waiting for you. A workload sees its own, and an administrator sees everyone's.",
    )
    .option('--own', OWN_HELP)
    .option(
      '--all',
      "include used, rejected, withdrawn and expired requests; for an operator, also other people's",
    )
    .addHelpText('after', '\nExample:\n  lastmile approvals list --as alice\n')
    .action(async (flags: ListFlags) => {
      if (flags.own === true || attests(context, flags)) return await listOwnApprovals(context, flags);
      const { approvals: all, truncated } = await withControlClient(context, flags, (client) =>
        client.approvals('List', { all: flags.all === true, limit: 0 }),
      );
      const isUnknown = truncated && all.length === 0;
      if (flags.json === true) await write(context.stdout, json(all));
      else if (!isUnknown) await write(context.stdout, approvalTable(all));
      if (isUnknown)
        throw new CliError(EXIT.incomplete, 'the search stopped before it reached older requests');
      if (truncated) context.warn?.(`only the newest ${all.length} requests are listed`);
    });
  withConnection(command, context);
}

function approvalTable(all: readonly Approval__Output[]): string {
  if (all.length === 0) return 'no pending approval requests\n';
  return table(
    ['ID', 'STATE', 'VOTES', 'USES', 'UNTIL', 'FOR', 'KEY', 'REQUESTER'],
    all.map((approval) => {
      const act = parseDocument(approval);
      const urgent = approval.emergency ? ' EMERGENCY' : '';
      return [
        approval.id,
        `${stateOf(approval)}${urgent}`,
        `${votesOf(approval)} of ${approval.approvalsNeeded}${openSeatsOf(approval)}`,
        `${approval.used} of ${act.uses}`,
        act.notAfter,
        act.operation,
        keyOf(act, approval),
        describeRequester(act),
      ];
    }),
  );
}

function stateOf(approval: Approval__Output): string {
  const obstacle = obstacleOf(approval);
  return obstacle === '' ? approval.state : `${approval.state} (${printable(obstacle)})`;
}

/** Returns what keeps a request open, other than missing votes, or ''. */
function obstacleOf({ blocked, waitsUntil }: Approval__Output): string {
  if (blocked !== '') return blocked;
  return waitsUntil ? `the waiting period ends at ${waitsUntil}` : '';
}

function openBranchesOf({ openSeats, openBranches }: Approval__Output): readonly Branch[] {
  if (openSeats.length === 0) return [];
  return openBranches.length === 0 ? [openSeats] : openBranches.map(({ seats }) => seats);
}

function openSeatsOf(approval: Approval__Output): string {
  const open = openBranchesOf(approval);
  return open.length === 0 ? '' : ` (needs ${printable(formatBranches(open))})`;
}

function keyOf(act: ApprovalRequest, { keyVersion }: Approval__Output): string {
  const version = act.version || keyVersion;
  return version > 0 ? `${act.key}@${version}` : act.key;
}

/** Counts the votes that are still valid for an open or approved request, and all distinct voters for a closed one. */
function votesOf({ state, approvals, votes }: Approval__Output): number {
  const isOpen = state === 'open' || state === 'approved';
  return isOpen ? approvals : new Set(votes.map(({ approver }) => approver)).size;
}

function addShow(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('show')
    .summary('show an approval request and its votes')
    .description('Show an approval request in readable form, with the votes that it has received.')
    .argument('<id>', 'ID or full ID of the approval request')
    .option('--signing-input', 'print the exact bytes that an SSH or JWS signature must cover')
    .option(
      '--attachment <file>',
      'write content that is too large for the request to this file (- for standard output)',
    )
    .addHelpText(
      'after',
      `
Example:
  lastmile approvals show 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice
  lastmile approvals show 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as bob --signing-input > act.json
`,
    )
    .action(async (id: string, flags: ShowFlags, asGiven: Command) => {
      if (flags.signingInput === true)
        rejectUnusedOptions(asGiven, ['json'], '--signing-input prints the exact document');
      if (flags.attachment !== undefined) {
        rejectUnusedOptions(
          asGiven,
          ['signingInput', 'json'],
          '--attachment writes only the attached content',
        );
        const content = await fetchAttachment(context, flags, await get(context, flags, id));
        await writeOutput(context, flags.attachment, [content], 0o600);
        return;
      }
      const approval = await get(context, flags, id);
      if (flags.signingInput === true) return await write(context.stdout, Buffer.from(approval.act));
      const fullId = fullIdOf(approval.act);
      if (flags.json === true) return await write(context.stdout, json({ ...approval, fullId }));
      await write(
        context.stdout,
        listText(await fetchList(context, flags, approval)) + approvalText(approval),
      );
    });
  withConnection(command, context);
}

/** Width of the label column. Reasons are untrusted text, so they are folded here and not by the terminal. */
const LABEL_COLUMNS = 15;

function approvalText(approval: Approval__Output): string {
  const votes = approval.votes.map(({ approver, method, leafIndex, origin, lost }) =>
    printable(
      `${approver} (${method}, entry ${leafIndex}${origin === '' ? '' : ` of ${origin}`}${lost === '' ? '' : `, no longer counts: ${lost}`})`,
    ),
  );
  const rest = fields([
    ['full ID', fullIdOf(approval.act)],
    ['justification', wrapForTerminal(approval.why, LABEL_COLUMNS)],
    ['state', stateOf(approval)],
    ['why', wrapForTerminal(reasonText(approval.reason), LABEL_COLUMNS)],
    ['by', approval.closedBy],
    ['votes', `${votesOf(approval)} of ${approval.approvalsNeeded}`],
    ['still needs', describeBranches(openBranchesOf(approval))],
    ['uses', `${approval.used} of ${parseDocument(approval).uses}`],
    ['approved by', votes.join('; ')],
    ['groups', approval.groups.join(', ')],
    ['methods', approval.methods.join(', ')],
    ['emergency', approval.emergency ? 'yes' : ''],
  ]);
  return `${requestText(approval)}\n${rest}`;
}

/** @throws CliError if the reported digest is not the one that the approver would sign for */
function requestText(approval: Approval__Output): string {
  try {
    return renderApprovalRequest(parseDocument(approval), approval);
  } catch (cause) {
    if (!(cause instanceof ActError)) throw cause;
    throw new CliError(EXIT.unverified, `the approval request ${cause.message}: do not approve it`, {
      cause,
    });
  }
}

function addApprove(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('approve')
    .summary('approve a request with your signature')
    .description(
      'Show an approval request, ask for confirmation, and sign exactly that document with your key.',
    )
    .argument('<id>', 'ID or full ID of the approval request')
    .option(
      '--ssh-key <file>',
      'sign with ssh-keygen, using a private key or the public key of a key in an SSH agent',
    )
    .option('--jws-key <file>', 'sign with this private key (JWK, or PKCS#8 in PEM)')
    .option('--signature <file>', 'submit an SSH signature or compact JWS that was created elsewhere')
    .option('--approver <name>', "name of the signer, when you submit another approver's signature")
    .option(
      '--attachment <file>',
      'the content that you reviewed; required if the request contains only its digest',
    )
    .option('--yes', 'skip the confirmation prompt; give the full ID that `approvals show` printed')
    .addHelpText(
      'after',
      `
Example:
  lastmile approvals approve 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice --ssh-key ~/.ssh/id_ed25519_sk
  lastmile approvals approve 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as bob --signature act.json.sig
`,
    )
    .action(async (id: string, flags: ApproveFlags, asGiven: Command) => {
      if (flags.signature !== undefined)
        rejectUnusedOptions(asGiven, ['yes'], '--signature does not prompt for confirmation');
      const approval = await get(context, flags, id);
      const act = parseDocument(approval);
      if (!hasAttachment(act.content))
        rejectUnusedOptions(asGiven, ['attachment'], 'the request has no attachment');
      const list = await fetchList(context, flags, approval);
      const proof =
        list && flags.attachment === undefined
          ? contentProof(brokersId(id), list)
          : await requireAttachment(context, id, act, flags.attachment);
      await write(context.stderr, listText(list));
      if (flags.signature === undefined) {
        await write(context.stderr, requestText(approval));
        await confirm(context, {
          isAgreed: flags.yes === true,
          question: 'Approve exactly this?',
          otherwise: 'not approved',
          advice: 'review the request, then add --yes',
        });
      }
      const signature = await approverSignature(context, flags, approval.act);
      const done = await withControlClient(context, flags, (client) =>
        client.approvals('Approve', {
          id: brokersId(id),
          approver: flags.approver ?? '',
          contentProof: proof,
          ...signature,
        }),
      );
      const now = done.approval!;
      const text = `approved: ${now.approvals} of ${now.approvalsNeeded} approvals received${printable(stillNeeded(openBranchesOf(now)))}; the request is ${stateOf(now)}\n`;
      await write(context.stdout, flags.json === true ? json(now) : text);
    });
  withConnection(command, context);
}

/** Proves that the approver has the content. Above 16 KiB a request holds only a digest, and could be signed unseen. */
async function requireAttachment(
  context: CliContext,
  id: string,
  { content }: ApprovalRequest,
  file: string | undefined,
): Promise<string> {
  if (!hasAttachment(content)) return '';
  if (file === undefined) {
    throw new CliError(
      EXIT.usage,
      'the request has an attachment, which you must review before you approve it',
      {
        advice: `fetch it with ${lastmile`approvals show ${id} --attachment FILE`}, read it, then pass it with --attachment`,
      },
    );
  }
  const bytes = await readFileBytes(context, file, MAX_ATTACHMENT_BYTES);
  if (createHash('sha256').update(bytes).digest('base64url') !== content.sha256)
    throw new CliError(
      EXIT.unverified,
      `\`${file}\` is not the attachment of this request: its digest does not match`,
    );
  return contentProof(brokersId(id), bytes);
}

function addReject(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('reject')
    .summary('reject a request')
    .description('Reject a request permanently. No other approver can approve it afterwards.')
    .argument('<id>', 'ID or full ID of the approval request')
    .requiredOption('--reason <text>', 'reason, recorded in the audit log and shown to the requester')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals reject 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice --reason "not our account"\n',
    )
    .action(async (id: string, flags: ConnectionFlags & { readonly reason: string }) => {
      const { approval } = await withControlClient(context, flags, (client) =>
        client.approvals('Reject', { id: brokersId(id), reason: flags.reason }),
      );
      await write(context.stdout, flags.json === true ? json(approval) : `rejected\n`);
    });
  withConnection(command, context);
}

function addWatch(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('watch')
    .summary('follow changes to approval requests')
    .description('Print the approval requests that are waiting for you, then each change, until interrupted.')
    .option('--count <n>', 'exit after this many lines', positiveInteger)
    .addHelpText('after', '\nExample:\n  lastmile approvals watch --as alice\n')
    .action(async (flags: ConnectionFlags & { readonly count?: number }) => {
      await withControlClient(context, flags, async (client) => {
        let left = flags.count ?? Number.POSITIVE_INFINITY;
        const print = async (all: readonly Approval__Output[]): Promise<void> => {
          for (const approval of all.slice(0, left)) {
            left--;
            await write(context.stdout, flags.json === true ? json(approval, 0) : line(approval));
          }
        };
        const list = await client.approvals('List', { all: false, limit: 0 });
        await print(list.approvals.toReversed());
        let { cursor } = list;
        while (left > 0) {
          const changes = await client.approvals('Watch', { cursor }, { deadlineMs: WATCH_MS });
          cursor = changes.cursor;
          await print(changes.approvals);
        }
      });
    });
  withConnection(command, context);
}

function line(approval: Approval__Output): string {
  const act = parseDocument(approval);
  const what = [act.operation, keyOf(act, approval), describeRequester(act)]
    .filter((part) => part !== '')
    .map((part) => printable(part));
  const wait = approval.waitsUntil ? ` (${printable(obstacleOf(approval))})` : '';
  return `${approval.id} ${approval.state} ${approval.approvals}/${approval.approvalsNeeded} ${what.join(' ')}${openSeatsOf(approval)}${wait}\n`;
}

function notYetApproved(approval: Approval__Output): CliError {
  const obstacle = obstacleOf(approval);
  const why = obstacle === '' ? stillNeeded(openBranchesOf(approval)) : `: ${obstacle}`;
  return new CliError(EXIT.unreachable, `not yet approved${printable(why)}`);
}

function addWait(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('wait')
    .summary('wait until a request is decided')
    .description(
      'Wait until a request is approved (exit code 0) or can no longer be approved (exit code 1). For the requester and approvers.',
    )
    .argument('<id>', 'ID or full ID of the approval request')
    .option('--for <duration>', 'maximum time to wait, such as 15m', seconds)
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals wait 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as payments --for 15m\n',
    )
    .action(async (id: string, flags: ConnectionFlags & { readonly for?: number }) => {
      await withControlClient(context, flags, async (client) => {
        const until = performance.now() + (flags.for ?? Number.POSITIVE_INFINITY) * 1000;
        for (;;) {
          const { approval } = await client.approvals('Get', { id: brokersId(id) });
          const current = verifiedApproval(id, approval);
          const { state, reason } = current;
          if (state === 'approved' || state === 'used') {
            await write(context.stdout, flags.json === true ? json(approval) : `${state}\n`);
            return;
          }
          if (state !== 'open')
            throw new CliError(
              EXIT.failed,
              `the request is ${state}${reason === '' ? '' : `: ${printable(reasonText(reason))}`}`,
            );
          if (performance.now() >= until) throw notYetApproved(current);
          await sleep(POLL_MS);
        }
      });
    });
  withConnection(command, context);
}

function addWithdraw(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('withdraw')
    .summary('withdraw a request')
    .description(
      'Withdraw an approval request that you created. An administrator can withdraw any request to use a key.',
    )
    .option('--own', OWN_HELP)
    .argument('<id>', 'ID or full ID of the approval request')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals withdraw 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as payments\n',
    )
    .action(async (id: string, flags: ConnectionFlags & { readonly own?: boolean }) => {
      if (flags.own === true || attests(context, flags)) {
        return await withdrawOwnApproval(context, flags, brokersId(id));
      }
      const { approval } = await withControlClient(context, flags, (client) =>
        client.approvals('Withdraw', { id: brokersId(id) }),
      );
      await write(context.stdout, flags.json === true ? json(approval) : 'withdrawn\n');
    });
  withConnection(command, context);
}

function addAcceptState(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('accept-state')
    .summary('resume approvals after a mismatch between state and audit log')
    .description(
      'Resume approvals after the state and the audit log disagreed. This voids every open request. Find the cause first. For operators.',
    )
    .requiredOption('--reason <text>', 'reason, recorded in the audit log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals accept-state --reason "state restored from a backup after a disk failure, INC-12"\n',
    )
    .action(async (flags: ConnectionFlags & { readonly reason: string }) => {
      const done = await withControlClient(context, flags, (client) =>
        client.approvals('AcceptState', { reason: flags.reason }),
      );
      const text = `approvals resumed; ${done.voided} open requests are void and must be submitted again\n`;
      await write(context.stdout, flags.json === true ? json(done) : text);
    });
  withConnection(command, context);
}

async function get(context: CliContext, flags: ConnectionFlags, id: string): Promise<Approval__Output> {
  const { approval } = await withControlClient(context, flags, (client) =>
    client.approvals('Get', { id: brokersId(id) }),
  );
  return verifiedApproval(id, approval);
}

/** Verifies that the document hashes to `id`, so that a broker cannot substitute another. @throws CliError */
function verifiedApproval(id: string, approval: Approval__Output | null): Approval__Output {
  if (approval === null) throw new CliError(EXIT.failed, 'the broker sent no approval');
  if (!isIdOf(id, approval.act)) {
    throw new CliError(EXIT.unverified, 'the broker sent an approval request that does not match this ID');
  }
  // Rendering checks the unsigned digest against the signed hash.
  if (approval.digest) requestText(approval);
  return approval;
}

/** Returns undefined unless the request has a checksum list that the caller can fetch: only its approvers can, while it is open. */
async function fetchList(
  context: CliContext,
  flags: ConnectionFlags,
  approval: Approval__Output,
): Promise<Uint8Array | undefined> {
  if (parseDocument(approval).content.kind !== 'manifest') return undefined;
  return await fetchAttachment(context, flags, approval).catch((error: unknown) => {
    const { reason } = failureReportOf(error) ?? {};
    if (reason === 'POLICY_DENIED' || reason === 'REQUEST_INVALID') return undefined;
    throw error;
  });
}

/** Precedes the request, so that a long list does not push the request off the screen. */
function listText(list: Uint8Array | undefined): string {
  if (list === undefined) return '';
  const lines = quoteLines(Buffer.from(list).toString().trimEnd());
  return `files (the names are the requester's own claim):\n${lines.join('\n')}\n`;
}

/** Compares the content with the given document. A second look-up by its ID could return another document. */
async function fetchAttachment(
  context: CliContext,
  flags: ConnectionFlags,
  approval: Approval__Output,
): Promise<Uint8Array> {
  const { content: expected } = parseDocument(approval);
  if (!hasAttachment(expected))
    throw new CliError(EXIT.usage, 'the request has no attachment: its content is inline');
  const { content } = await withControlClient(context, flags, (client) =>
    client.approvals('GetAttachment', { id: approval.id }),
  );
  if (createHash('sha256').update(content).digest('base64url') !== expected.sha256)
    throw new CliError(
      EXIT.unverified,
      'the broker sent an attachment that does not match the digest in the request',
    );
  return content;
}

/** @throws CliError if the document cannot be parsed, because an approver must see all of it before signing */
function parseDocument(approval: Approval__Output): ApprovalRequest {
  try {
    return parseApprovalRequest(approval.act);
  } catch (error) {
    if (!(error instanceof ActError)) throw error;
    throw new CliError(
      EXIT.unverified,
      `the approval request ${error.message}: use a newer version of lastmile`,
      {
        cause: error,
      },
    );
  }
}
