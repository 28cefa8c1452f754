/** Implements `lastmile approvals`, which lists approval requests and votes on them. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { quoteLines, wrapForTerminal } from '../../../../policy/names/display-text.ts';
import type { Branch } from '../../../../policy/quorum.ts';
import { describeBranches, formatBranches, stillNeeded } from '../../../../policy/rule/describe-quorum.ts';
import { POLICY_ACTIVATE } from '../../../approvals/governed-change.ts';
import {
  ActError,
  type ApprovalRequest,
  contentProof,
  describeRequester,
  parseApprovalRequest,
  reasonText,
  renderApprovalRequest,
} from '../../../approvals/request/approval-request.ts';
import { inlineContent } from '../../../approvals/request/inline-content.ts';
import { isPending, rejectionText } from '../../../approvals/request/outcome-texts.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type Omission, omissionLines } from '../../../evidence/shared/omissions.ts';
import type { Approval__Output } from '../../../proto/gen/lastmile/v1/Approval.ts';
import { positiveInteger, seconds } from '../../input/arguments.ts';
import { writeOutput } from '../../input/files.ts';
import { CONTROL, type Connect, onDemand } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { confirm } from '../../shared/confirm.ts';
import { attests } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { APPROVER } from './approver-connection.ts';
import { approverSignature, SIGNATURE_OPTIONS } from './approver-signature.ts';
import { type AttachingRequest, fetchContent, requireContent, reviewedContent } from './attached-content.ts';
import { rejectionMark, rejectionNotes, rejectionsText } from './earlier-rejections.ts';
import { brokersId, fullIdOf, isFullId, isIdOf } from './full-id.ts';
import { listOwnApprovals, ownApprovalTable, withdrawOwnApproval } from './own-approvals.ts';
import { splitPolicyRequest } from './policy-request-text.ts';

const OWN_HELP =
  'act as the requesting workload, on the workload listener (default for a profile with evidence)';
const OLDER_REQUESTS: Omission = { what: 'older requests' };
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
  commandsOf(approvals, context)('list', {
    summary: 'list pending approval requests',
    description:
      "List the approval requests that are waiting for you. A workload sees its own, and an administrator sees everyone's.",
    options: {
      '--own': OWN_HELP,
      '--all': "include used, rejected, withdrawn and expired requests; for an operator, also other people's",
    },
    examples: ['lastmile approvals list --as alice'],
    connection: onDemand(CONTROL),
    async run(connect, { context, flags }) {
      if (flags.own === true || attests(context, flags)) {
        return { own: await listOwnApprovals(context, flags) };
      }
      const request = { all: flags.all === true, limit: 0 };
      const { approvals: all, truncated } = await connect((client) => client.approvals('List', request));
      return { all, truncated, isUnknown: truncated && all.length === 0 };
    },
    json({ own, all, truncated, isUnknown }) {
      if (own !== undefined) return own;
      // Programs that predate `omissions` look for this under `warnings`.
      if (truncated && !isUnknown) context.warn?.(`only the newest ${all.length} requests are listed`);
      return all;
    },
    text({ own, all, isUnknown }, { flags }) {
      if (own !== undefined) return ownApprovalTable(own);
      return isUnknown ? '' : approvalTable(all, flags.all === true) + rejectionNotes(all);
    },
    verdict({ isUnknown }) {
      if (isUnknown)
        throw new CliError(EXIT.incomplete, 'the search stopped before it reached older requests');
    },
  });
}

function approvalTable(all: readonly Approval__Output[], hasClosed: boolean): string {
  if (all.length === 0) return hasClosed ? 'no approval requests\n' : 'no pending approval requests\n';
  const times = hasClosed ? ['OPENED', 'CLOSED'] : [];
  return table(
    ['ID', 'STATE', 'VOTES', 'USES', ...times, 'UNTIL', 'FOR', 'KEY', 'REQUESTER'],
    all.map((approval) => {
      const act = parseDocument(approval);
      const urgent = approval.emergency ? ' EMERGENCY' : '';
      return [
        approval.id,
        `${stateOf(approval)}${urgent}${rejectionMark(approval)}`,
        `${votesOf(approval)} of ${approval.approvalsNeeded}${openSeatsOf(approval)}`,
        `${approval.used} of ${act.uses}`,
        ...(hasClosed ? [approval.openedAt, approval.closedAt].map(toSecond) : []),
        act.notAfter,
        act.operation,
        keyOf(act, approval),
        describeRequester(act),
      ];
    }),
  );
}

function toSecond(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z') || '-';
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

/** Under `all` or `any`, the request itself says how the groups combine. */
function groupsOf(approval: Approval__Output): string {
  const { all, any } = parseDocument(approval);
  return approval.groups.join((all ?? any) === undefined ? ' or ' : ', ');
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
  return isPending(state) ? approvals : votersOf(votes).length;
}

function votersOf(votes: Approval__Output['votes']): string[] {
  return [...new Set(votes.map(({ approver }) => approver))];
}

function addShow(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('show', {
    summary: 'show an approval request and its votes',
    description:
      'Show an approval request in readable form, with the votes that it has received. For its approvers and its requester.',
    arguments: { '<id>': 'ID or full ID of the approval request' },
    options: {
      '--signing-input': 'print the exact bytes that an SSH or JWS signature must cover',
      '--attachment <file>': 'write the attached content to this file (- for standard output)',
    },
    examples: [
      'lastmile approvals show 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice',
      'lastmile approvals show 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as bob --signing-input > act.json',
    ],
    connection: onDemand(APPROVER),
    prepare({ flags, command }) {
      if (flags.signingInput === true) {
        rejectUnusedOptions(command, ['json'], '--signing-input prints the exact document');
      }
      if (flags.attachment !== undefined) {
        rejectUnusedOptions(
          command,
          ['signingInput', 'json'],
          '--attachment writes only the attached content',
        );
      }
    },
    async run(connect, { args, flags: { attachment, signingInput } }) {
      const approval = await get(connect, args.id);
      if (attachment !== undefined) {
        await writeOutput(context, attachment, [await requireContent(connect, attaching(approval))], 0o600);
        return undefined;
      }
      const content = await fetchContent(connect, attaching(approval));
      if (signingInput !== true) return { approval, content };
      // An earlier `show` may have displayed another request with this short ID.
      await write(context.stderr, requestText(approval, content));
      await write(context.stderr, rejectionsText(approval));
      await writeOutput(context, undefined, [Buffer.from(approval.act)], 0o600);
      return undefined;
    },
    json: (shown) =>
      shown && { ...withText(shown.approval, shown.content), fullId: fullIdOf(shown.approval.act) },
    text: (shown) => (shown ? approvalText(shown.approval, shown.content) : ''),
  });
}

/** Adds the checked attachment as `text`, if it is text that a viewer displays whole. */
function withText(approval: Approval__Output, content: Uint8Array | undefined) {
  const inline = content && inlineContent(parseDocument(approval).operation, content);
  return { ...approval, ...(inline && { text: inline.text }) };
}

function attaching(approval: Approval__Output): AttachingRequest {
  const { id, state, votes } = approval;
  return { id, state, voters: votersOf(votes), act: parseDocument(approval) };
}

/** Width of the label column. Reasons are untrusted text, so they are folded here and not by the terminal. */
const LABEL_COLUMNS = 15;

function approvalText(approval: Approval__Output, content: Uint8Array | undefined): string {
  // The text of a policy request starts with its reason.
  const justification = parseDocument(approval).operation === POLICY_ACTIVATE ? '' : approval.why;
  const votes = approval.votes.map(({ approver, method, leafIndex, origin, lost }) =>
    printable(
      `${approver} (${method}, entry ${leafIndex}${origin === '' ? '' : ` of ${origin}`}${lost === '' ? '' : `, no longer counts: ${lost}`})`,
    ),
  );
  const rest = fields([
    ['full ID', fullIdOf(approval.act)],
    ['justification', wrapForTerminal(justification, LABEL_COLUMNS)],
    ['state', stateOf(approval)],
    ['why', wrapForTerminal(reasonText(approval.reason), LABEL_COLUMNS)],
    ['by', approval.closedBy],
    ['votes', `${votesOf(approval)} of ${approval.approvalsNeeded}`],
    ['still needs', describeBranches(openBranchesOf(approval))],
    ['uses', `${approval.used} of ${parseDocument(approval).uses}`],
    ['approved by', votes.join('; ')],
    ['groups', groupsOf(approval)],
    ['methods', approval.methods.join(', ')],
    ['emergency', approval.emergency ? 'yes' : ''],
  ]);
  return [rejectionsText(approval), requestText(approval, content), rest].filter(Boolean).join('\n');
}

/** @throws CliError if the reported digest is not the one that the approver would sign for */
function requestText(approval: Approval__Output, content?: Uint8Array): string {
  const act = parseDocument(approval);
  const list = act.content.kind === 'manifest' ? listText(content) : '';
  const { opening, rest } = splitPolicyRequest(act, approval.why, content);
  try {
    return list + opening + renderApprovalRequest(act, approval, content, rest);
  } catch (cause) {
    if (!(cause instanceof ActError)) throw cause;
    throw new CliError(EXIT.unverified, `the approval request ${cause.message}: do not approve it`, {
      cause,
    });
  }
}

function addApprove(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('approve', {
    summary: 'approve a request with your signature',
    description:
      'Show an approval request, ask for confirmation, and sign exactly that document with your key.',
    arguments: { '<id>': 'ID or full ID of the approval request' },
    options: {
      ...SIGNATURE_OPTIONS,
      '--approver <name>': "name of the signer, when you submit another approver's signature",
      '--attachment <file>':
        'the content that you reviewed, or a checksum list in any form that sign-files reads; required for a list of files, binary content and text above 64 KiB',
      '--require-attachment': 'refuse to run without --attachment',
      '--yes':
        'skip the confirmation prompt; on a terminal, only with the full ID that `approvals show` printed',
    },
    examples: [
      'lastmile approvals approve 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice --ssh-key ~/.ssh/id_ed25519_sk',
      'lastmile approvals approve 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as bob --signature act.json.sig',
    ],
    connection: onDemand(APPROVER),
    prepare({ flags, command }) {
      if (flags.requireAttachment === true && flags.attachment === undefined) {
        throw new CliError(EXIT.usage, '--require-attachment needs --attachment with your own copy');
      }
      if (flags.signature === undefined) return;
      rejectUnusedOptions(command, ['yes'], '--signature does not prompt for confirmation');
    },
    async run(connect, { args: { id }, flags }) {
      const approval = await get(connect, id);
      const content = await reviewedContent(connect, context, attaching(approval), flags.attachment);
      // With --signature the document is already signed, but its content has not been seen here.
      if (flags.signature === undefined || content !== undefined) {
        await write(context.stderr, requestText(approval, content));
      }
      // Last, so that long content cannot push it off the screen.
      await write(context.stderr, rejectionsText(approval));
      if (flags.signature === undefined) {
        // A person may have reviewed another request with this short ID. A script has nobody to ask.
        await confirm(context, {
          isAgreed: flags.yes === true && (isFullId(id) || context.stdin.isTTY !== true),
          question: 'Approve exactly this?',
          otherwise: 'not approved',
          advice: 'review the request, then add --yes',
        });
      }
      const signature = await approverSignature(context, flags, approval.act);
      const done = await connect((client) =>
        client.approvals('Approve', {
          id: brokersId(id),
          approver: flags.approver ?? '',
          contentProof: content === undefined ? '' : contentProof(brokersId(id), content),
          ...signature,
        }),
      );
      if (done.approval === null) throw new CliError(EXIT.failed, 'the broker sent no approval');
      return done.approval;
    },
    text: (now) =>
      `approved: ${now.approvals} of ${now.approvalsNeeded} approvals received${printable(stillNeeded(openBranchesOf(now)))}; the request is ${stateOf(now)}\n${lostVotesText(now)}`,
  });
}

/** Explains a count that is lower than the number of approvers who have voted. */
function lostVotesText({ votes }: Approval__Output): string {
  const counted = new Set(votersOf(votes.filter(({ counts }) => counts)));
  return votes
    .filter(({ approver, lost }) => lost !== '' && !counted.has(approver))
    .map(({ approver, lost }) => `${printable(`a vote no longer counts: ${approver} ${lost}`)}\n`)
    .join('');
}

function addReject(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('reject', {
    summary: 'reject a request',
    description:
      'Reject a request permanently, even if it is approved. This also stops a standing grant that has uses left.',
    arguments: { '<id>': 'ID or full ID of the approval request' },
    options: {
      '--reason <text>': {
        help: 'reason, recorded in the audit log and shown to the requester',
        required: true,
      },
    },
    examples: [
      'lastmile approvals reject 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice --reason "not our account"',
    ],
    connection: APPROVER,
    run: (client, { args, flags: { reason } }) =>
      client.approvals('Reject', { id: brokersId(args.id), reason }),
    json: ({ approval }) => approval,
    text: ({ approval }) =>
      `${approval?.used ? rejectionText(approval.used, parseDocument(approval).uses) : 'rejected'}\n`,
  });
}

function addWatch(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('watch', {
    summary: 'follow changes to approval requests',
    description: 'Print the approval requests that are waiting for you, then each change, until interrupted.',
    options: { '--count <n>': { help: 'exit after this many lines', parse: positiveInteger } },
    examples: ['lastmile approvals watch --as alice'],
    connection: APPROVER,
    run: async (client, { context, flags }) =>
      watch(context, client, flags.count ?? Number.POSITIVE_INFINITY),
    async *text(changes) {
      for await (const approval of changes) yield line(approval);
    },
    formats: {
      async *json(changes) {
        for await (const approval of changes) yield json(approval, 0);
      },
    },
  });
}

/** Yields the waiting requests, oldest first, and then each change, up to `count` in all. */
async function* watch(
  context: CliContext,
  client: ControlClient,
  count: number,
): AsyncIterable<Approval__Output> {
  const list = await client.approvals('List', { all: false, limit: 0 });
  let left = count - list.approvals.length;
  // The runner reports omissions at the end, and a watch may have no end.
  context.omit?.({ ...OLDER_REQUESTS, count: 0 });
  if (list.truncated) await write(context.stderr, omissionLines([OLDER_REQUESTS]));
  if (left < 0) {
    await write(
      context.stderr,
      omissionLines([{ what: 'newer requests', count: -left, advice: 'raise --count' }]),
    );
  }
  yield* list.approvals.toReversed().slice(0, count);
  let { cursor } = list;
  while (left > 0) {
    const changes = await client.approvals('Watch', { cursor }, { deadlineMs: WATCH_MS });
    cursor = changes.cursor;
    yield* changes.approvals.slice(0, left);
    left -= changes.approvals.length;
  }
}

function line(approval: Approval__Output): string {
  const act = parseDocument(approval);
  const what = [act.operation, keyOf(act, approval), describeRequester(act)]
    .filter((part) => part !== '')
    .map((part) => printable(part));
  const wait = approval.waitsUntil ? ` (${printable(obstacleOf(approval))})` : '';
  return `${approval.id} ${approval.state} ${approval.approvals}/${approval.approvalsNeeded} ${what.join(' ')}${openSeatsOf(approval)}${wait}${rejectionMark(approval)}\n`;
}

function notYetApproved(approval: Approval__Output): CliError {
  const obstacle = obstacleOf(approval);
  const why = obstacle === '' ? stillNeeded(openBranchesOf(approval)) : `: ${obstacle}`;
  return new CliError(EXIT.unreachable, `not yet approved${printable(why)}`);
}

function closedError({ state, reason }: Approval__Output): CliError {
  const why = reason === '' ? '' : `: ${printable(reasonText(reason))}`;
  return new CliError(EXIT.failed, `the request is ${state}${why}`);
}

function addWait(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('wait', {
    summary: 'wait until a request is decided',
    description:
      'Wait until a request is approved (exit code 0) or can no longer be approved (exit code 1). For the requester and approvers.',
    arguments: { '<id>': 'ID or full ID of the approval request' },
    options: { '--for <duration>': { help: 'maximum time to wait, such as 15m', parse: seconds } },
    examples: ['lastmile approvals wait 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as payments --for 15m'],
    connection: APPROVER,
    async run(client, { args: { id }, flags }) {
      const until = performance.now() + (flags.for ?? Number.POSITIVE_INFINITY) * 1000;
      for (;;) {
        const { approval } = await client.approvals('Get', { id: brokersId(id) });
        const current = verifiedApproval(id, approval);
        const { state } = current;
        if (state === 'approved' || state === 'used') return current;
        if (state !== 'open') throw closedError(current);
        if (performance.now() >= until) throw notYetApproved(current);
        await sleep(POLL_MS);
      }
    },
    text: ({ state }) => `${state}\n`,
  });
}

function addWithdraw(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('withdraw', {
    summary: 'withdraw a request',
    description:
      'Withdraw an approval request that you created. An administrator can withdraw any request to use a key.',
    arguments: { '<id>': 'ID or full ID of the approval request' },
    options: { '--own': OWN_HELP },
    examples: ['lastmile approvals withdraw 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as payments'],
    connection: onDemand(CONTROL),
    async run(connect, { args, flags }) {
      const id = brokersId(args.id);
      if (flags.own === true || attests(context, flags)) return await withdrawOwnApproval(context, flags, id);
      return (await connect((client) => client.approvals('Withdraw', { id }))).approval;
    },
    text: () => 'withdrawn\n',
  });
}

function addAcceptState(approvals: Command, context: CliContext): void {
  commandsOf(approvals, context)('accept-state', {
    summary: 'resume approvals after a mismatch between state and audit log',
    description:
      'Resume approvals after the state and the audit log disagreed. This voids every open request. Find the cause first. For operators.',
    options: { '--reason <text>': { help: 'reason, recorded in the audit log', required: true } },
    examples: [
      'lastmile approvals accept-state --reason "state restored from a backup after a disk failure, INC-12"',
    ],
    connection: CONTROL,
    run: (client, { flags: { reason } }) => client.approvals('AcceptState', { reason }),
    text: ({ voided }) => `approvals resumed; ${voided} open requests are void and must be submitted again\n`,
  });
}

async function get(connect: Connect<ControlClient>, id: string): Promise<Approval__Output> {
  const { approval } = await connect((client) => client.approvals('Get', { id: brokersId(id) }));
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

/** Precedes the request, so that a long list does not push the request off the screen. */
function listText(list: Uint8Array | undefined): string {
  if (list === undefined) return '';
  const lines = quoteLines(Buffer.from(list).toString().trimEnd());
  return `files (the names are the requester's own claim):\n${lines.join('\n')}\n`;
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
