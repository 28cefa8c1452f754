/** Implements `lastmile approvals`, which lists approval requests and votes on them. */

import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { folded } from '../../../policy/names/visible.ts';
import {
  type Act,
  ActError,
  approvalId,
  contentProof,
  parseAct,
  renderAct,
  whoAsks,
} from '../../approvals/request/act.ts';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Approval__Output } from '../../proto/gen/lastmile/v1/Approval.ts';
import { positiveInteger, seconds } from '../input/arguments.ts';
import { readWhole, writeOutput } from '../input/files.ts';
import { confirm } from '../shared/confirm.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseGiven } from '../shared/dropped.ts';
import { fields, json, printable, table, write } from '../shared/output.ts';
import { approverSignature, type SignatureFlags } from './approver-signature.ts';

interface ListFlags extends ConnectionFlags {
  readonly all?: boolean;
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
const WATCH_MS = 30_000;
const ASK_AGAIN_MS = 1000;

export function addApprovals(program: Command, context: CliContext): void {
  const approvals = program
    .command('approvals')
    .description('What people are asked to agree to. For approvers.');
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
    .description('What waits for you.')
    .option('--all', 'also what was approved and used, rejected, withdrawn or has expired')
    .addHelpText('after', '\nExample:\n  lastmile approvals list --as alice\n')
    .action(async (flags: ListFlags) => {
      const { approvals: all } = await atControl(context, flags, (client) =>
        client.approvals('List', { all: flags.all === true, limit: 0 }),
      );
      await write(context.stdout, flags.json === true ? json(all) : approvalTable(all));
    });
  withConnection(command, context);
}

function approvalTable(all: readonly Approval__Output[]): string {
  if (all.length === 0) return 'nothing waits for approval\n';
  return table(
    ['ID', 'STATE', 'VOTES', 'USES', 'UNTIL', 'FOR', 'KEY', 'REQUESTER'],
    all.map((approval) => {
      const act = actIn(approval);
      const urgent = approval.emergency ? ' EMERGENCY' : '';
      return [
        approval.id,
        `${approval.state}${urgent}`,
        `${votesOf(approval)} of ${approval.approvalsNeeded}`,
        `${approval.used} of ${act.uses}`,
        act.notAfter,
        act.operation,
        act.key,
        whoAsks(act),
      ];
    }),
  );
}

/** Counts the votes that are still valid for an open or approved request, and all distinct voters for a closed one. */
function votesOf({ state, approvals, votes }: Approval__Output): number {
  const isOpen = state === 'open' || state === 'approved';
  return isOpen ? approvals : new Set(votes.map(({ approver }) => approver)).size;
}

function addShow(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('show')
    .description('The act as it would be signed, for a person to read; and who has approved it.')
    .argument('<id>', 'of the approval')
    .option('--signing-input', 'print the document itself, byte for byte: what SSHSIG and JWS sign')
    .option('--attachment <file>', 'write content that is too long for the act there (- for standard output)')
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
        refuseGiven(asGiven, ['json'], '--signing-input prints the document as it is');
      if (flags.attachment !== undefined) {
        refuseGiven(asGiven, ['signingInput', 'json'], '--attachment writes the content alone');
        const content = await attached(context, flags, id);
        await writeOutput(context, flags.attachment, [content], 0o600);
        return;
      }
      const approval = await get(context, flags, id);
      if (flags.signingInput === true) await write(context.stdout, Buffer.from(approval.act));
      else await write(context.stdout, flags.json === true ? json(approval) : approvalText(approval));
    });
  withConnection(command, context);
}

/** Width of the label column. Reasons are untrusted text, so they are folded here and not by the terminal. */
const WHY_COLUMNS = 15;

function approvalText(approval: Approval__Output): string {
  const votes = approval.votes.map(({ approver, method, leafIndex, origin, lost }) =>
    printable(
      `${approver} (${method}, entry ${leafIndex}${origin === '' ? '' : ` of ${origin}`}${lost === '' ? '' : `, counts no more: ${lost}`})`,
    ),
  );
  const rest = fields([
    ['asked because', folded(approval.why, WHY_COLUMNS)],
    ['state', approval.state],
    ['why', folded(approval.reason, WHY_COLUMNS)],
    ['by', approval.closedBy],
    ['votes', `${votesOf(approval)} of ${approval.approvalsNeeded}`],
    ['uses', `${approval.used} of ${actIn(approval).uses}`],
    ['given by', votes.join('; ')],
    ['groups', approval.groups.join(', ')],
    ['methods', approval.methods.join(', ')],
    ['emergency', approval.emergency ? 'yes' : ''],
  ]);
  return `${renderAct(actIn(approval))}\n${rest}`;
}

function addApprove(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('approve')
    .description('Shows the act, asks, and signs the very document that was shown with a key of yours.')
    .argument('<id>', 'of the approval')
    .option('--ssh-key <file>', 'sign with ssh-keygen: a private key, or the public half of one in an agent')
    .option('--jws-key <file>', 'sign with a private key in a file: JWK, or PKCS#8 in PEM')
    .option('--signature <file>', 'hand in what was signed elsewhere: an SSH signature or a compact JWS')
    .option('--approver <name>', "whose signature it is, when it is another's")
    .option('--attachment <file>', 'the content that you have read, where the act has only its digest')
    .option('--yes', 'do not ask')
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
        refuseGiven(asGiven, ['yes'], 'what was signed elsewhere is not asked about');
      const approval = await get(context, flags, id);
      const act = actIn(approval);
      if (act.content.kind !== 'attached') refuseGiven(asGiven, ['attachment'], 'the act shows its content');
      const proof = await requireRead(context, id, act, flags.attachment);
      if (flags.signature === undefined) {
        await write(context.stderr, renderAct(act));
        await confirm(context, {
          isAgreed: flags.yes === true,
          question: 'Approve exactly this?',
          otherwise: 'not approved',
          advice: 'read the act, then add --yes',
        });
      }
      const signature = await approverSignature(context, flags, approval.act);
      const done = await atControl(context, flags, (client) =>
        client.approvals('Approve', {
          id,
          approver: flags.approver ?? '',
          contentProof: proof,
          ...signature,
        }),
      );
      const now = done.approval!;
      const text = `approved: ${now.approvals} of ${now.approvalsNeeded} approvals are there; the approval is ${now.state}\n`;
      await write(context.stdout, flags.json === true ? json(now) : text);
    });
  withConnection(command, context);
}

/**
 * Checks that the approver has the attached content, and returns a proof of that for the broker. A request contains
 * only the digest of content above 16 KiB, so the approver could otherwise sign it unseen.
 */
async function requireRead(
  context: CliContext,
  id: string,
  { content }: Act,
  file: string | undefined,
): Promise<string> {
  if (content.kind !== 'attached') return '';
  if (file === undefined) {
    throw new CliError(
      EXIT.usage,
      'the content lies beside the act, and has to be read before it is approved',
      {
        advice: `fetch it with ${lastmile`approvals show ${id} --attachment FILE`}, read it, then name it with --attachment`,
      },
    );
  }
  const bytes = await readWhole(context, file, MAX_ATTACHMENT_BYTES);
  if (createHash('sha256').update(bytes).digest('base64url') !== content.sha256)
    throw new CliError(EXIT.unverified, `\`${file}\` is not the content of this act: its digest is another`);
  return contentProof(id, bytes);
}

function addReject(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('reject')
    .description('Ends a request for good. Nobody else can approve it any more.')
    .argument('<id>', 'of the approval')
    .requiredOption('--reason <text>', 'goes into the log, and to who asked')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals reject 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as alice --reason "not our account"\n',
    )
    .action(async (id: string, flags: ConnectionFlags & { readonly reason: string }) => {
      const { approval } = await atControl(context, flags, (client) =>
        client.approvals('Reject', { id, reason: flags.reason }),
      );
      await write(context.stdout, flags.json === true ? json(approval) : `rejected\n`);
    });
  withConnection(command, context);
}

function addWatch(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('watch')
    .description('What waits for you, and then every change, until it is stopped.')
    .option('--count <n>', 'stop after so many lines', positiveInteger)
    .addHelpText('after', '\nExample:\n  lastmile approvals watch --as alice\n')
    .action(async (flags: ConnectionFlags & { readonly count?: number }) => {
      await atControl(context, flags, async (client) => {
        let left = flags.count ?? Number.POSITIVE_INFINITY;
        const tell = async (all: readonly Approval__Output[]): Promise<void> => {
          for (const approval of all.slice(0, left)) {
            left--;
            await write(context.stdout, flags.json === true ? json(approval, 0) : line(approval));
          }
        };
        const list = await client.approvals('List', { all: false, limit: 0 });
        await tell(list.approvals.toReversed());
        let { cursor } = list;
        while (left > 0) {
          const changes = await client.approvals('Watch', { cursor }, { deadlineMs: WATCH_MS });
          cursor = changes.cursor;
          await tell(changes.approvals);
        }
      });
    });
  withConnection(command, context);
}

function line(approval: Approval__Output): string {
  const act = actIn(approval);
  const what = [act.operation, act.key, whoAsks(act)]
    .filter((part) => part !== '')
    .map((part) => printable(part));
  return `${approval.id} ${approval.state} ${approval.approvals}/${approval.approvalsNeeded} ${what.join(' ')}\n`;
}

function addWait(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('wait')
    .description('Ends when it is approved (0) or cannot be any more (1). For who asked, and for approvers.')
    .argument('<id>', 'of the approval')
    .option('--for <duration>', 'give up after so long', seconds)
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals wait 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as payments --for 15m\n',
    )
    .action(async (id: string, flags: ConnectionFlags & { readonly for?: number }) => {
      await atControl(context, flags, async (client) => {
        const until = performance.now() + (flags.for ?? Number.POSITIVE_INFINITY) * 1000;
        for (;;) {
          const { approval } = await client.approvals('Get', { id });
          const { state, reason } = checked(id, approval);
          if (state === 'approved' || state === 'used') {
            await write(context.stdout, flags.json === true ? json(approval) : `${state}\n`);
            return;
          }
          if (state !== 'open')
            throw new CliError(EXIT.failed, `it is ${state}${reason === '' ? '' : `: ${printable(reason)}`}`);
          if (performance.now() >= until) throw new CliError(EXIT.unreachable, 'not yet approved');
          await sleep(ASK_AGAIN_MS);
        }
      });
    });
  withConnection(command, context);
}

function addWithdraw(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('withdraw')
    .description('Ends a request of yours.')
    .argument('<id>', 'of the approval')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals withdraw 1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1 --as payments\n',
    )
    .action(async (id: string, flags: ConnectionFlags) => {
      const { approval } = await atControl(context, flags, (client) => client.approvals('Withdraw', { id }));
      await write(context.stdout, flags.json === true ? json(approval) : 'withdrawn\n');
    });
  withConnection(command, context);
}

function addAcceptState(approvals: Command, context: CliContext): void {
  const command = approvals
    .command('accept-state')
    .description(
      'After state and log disagreed, and you know why: everything that is open is void, and approvals go on. For operators.',
    )
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile approvals accept-state --reason "state restored from a backup after a disk failure, INC-12"\n',
    )
    .action(async (flags: ConnectionFlags & { readonly reason: string }) => {
      const done = await atControl(context, flags, (client) =>
        client.approvals('AcceptState', { reason: flags.reason }),
      );
      const text = `approvals go on; ${done.voided} that were open are void and have to be asked for again\n`;
      await write(context.stdout, flags.json === true ? json(done) : text);
    });
  withConnection(command, context);
}

async function get(context: CliContext, flags: ConnectionFlags, id: string): Promise<Approval__Output> {
  const { approval } = await atControl(context, flags, (client) => client.approvals('Get', { id }));
  return checked(id, approval);
}

/**
 * Verifies that the document hashes to `id`, so that a broker cannot substitute another one for signing.
 * @throws CliError
 */
function checked(id: string, approval: Approval__Output | null): Approval__Output {
  if (approval === null) throw new CliError(EXIT.failed, 'the broker sent no approval');
  if (approvalId(approval.act) !== id)
    throw new CliError(EXIT.unverified, 'the broker sent another act than the one of this id');
  return approval;
}

async function attached(context: CliContext, flags: ConnectionFlags, id: string): Promise<Uint8Array> {
  const { content: expected } = actIn(await get(context, flags, id));
  if (expected.kind !== 'attached')
    throw new CliError(EXIT.usage, 'nothing is attached: the act shows its content');
  const { content } = await atControl(context, flags, (client) => client.approvals('GetAttachment', { id }));
  if (createHash('sha256').update(content).digest('base64url') !== expected.sha256)
    throw new CliError(EXIT.unverified, 'the broker sent other content than the act has the digest of');
  return content;
}

/** @throws CliError if the document cannot be parsed, because an approver must see all of it before signing */
function actIn(approval: Approval__Output): Act {
  try {
    return parseAct(approval.act);
  } catch (error) {
    if (!(error instanceof ActError)) throw error;
    throw new CliError(EXIT.unverified, `the act ${error.message}: use a newer version of this lastmile`, {
      cause: error,
    });
  }
}
