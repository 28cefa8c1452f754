/** Says whose votes a change of the policy needs, and waits for them. */

import { setTimeout as sleep } from 'node:timers/promises';
import { describeBranches } from '../../../policy/rule/describe-quorum.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { Approval__Output } from '../../proto/gen/lastmile/v1/Approval.ts';
import type { CliContext } from './context.ts';
import { fields, printable, write } from './output.ts';

const POLL_MS = 1000;

async function getApproval(client: ControlClient, id: string): Promise<Approval__Output> {
  const { approval } = await client.approvals('Get', { id });
  if (!approval) throw approvalRequired(id, 'the approval does not exist');
  return approval;
}

export function approvalRequired(approval: string, message: string, state = 'open'): LastmileError {
  const metadata = { approval, state };
  return new LastmileError('APPROVAL_REQUIRED', message, { performed: 'no', metadata });
}

/** Returns the id of the approval request for whose votes `error` asks. */
export function openApproval(error: unknown): string | undefined {
  if (!(error instanceof LastmileError) || error.reason !== 'APPROVAL_REQUIRED') return undefined;
  return error.metadata['approvers'] === undefined ? error.metadata['approval'] : undefined;
}

export async function votesText(client: ControlClient, id: string): Promise<string> {
  const approval = await getApproval(client, id);
  return fields([
    ['approval', id],
    ['still needs', missingVotes(approval)],
    ['to review', lastmileLine`approvals show ${id}`],
    ['to vote', lastmileLine`approvals approve ${id} --as NAME --ssh-key FILE`],
  ]);
}

function missingVotes(approval: Approval__Output): string {
  const { openBranches, openSeats, approvals, approvalsNeeded, groups, waitsUntil } = approval;
  if (waitsUntil !== '') return `no vote, but its waiting period ends at ${waitsUntil}`;
  if (openBranches.length > 0) return describeBranches(openBranches.map(({ seats }) => seats));
  if (openSeats.length > 0) return describeBranches([openSeats]);
  return describeBranches([[{ approvals: approvalsNeeded - approvals, groups }]]);
}

/**
 * Returns once the request is approved, or after `waitSeconds`.
 * @throws LastmileError APPROVAL_REQUIRED if it closes, because repeating the change would ask the approvers again
 */
export async function waitForVotes(
  { client, context }: { readonly client: ControlClient; readonly context: CliContext },
  id: string,
  waitSeconds: number,
): Promise<void> {
  const until = performance.now() + waitSeconds * 1000;
  await write(context.stderr, `waiting for the approval ${printable(id)}\n`);
  for (;;) {
    const { state, reason } = await getApproval(client, id);
    if (state === 'approved') return;
    if (state !== 'open') {
      throw approvalRequired(id, [`the approval is ${state}`, reason].filter(Boolean).join(': '), state);
    }
    if (performance.now() >= until) return;
    await sleep(POLL_MS);
  }
}
