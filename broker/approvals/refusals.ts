/** Defines the failures that approvals return, and converts store and audit log errors into them. */

import { escapeHidden } from '../../policy/names/display-text.ts';
import { formatDuration } from '../../policy/names/duration.ts';
import { formatBranches, stillNeeded } from '../../policy/rule/describe-quorum.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { AuditError, type AuditLog, type EntryDraft } from '../audit/entry/entry.ts';
import { BOUNDS } from '../audit/entry/entry-format.ts';
import { describeWriteFailure, isDiskFull } from '../common/errors/disk-full.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalRow } from '../state/tables/approval-rows.ts';
import type { OpenApproval } from './open-approvals.ts';
import { type ApprovalRequest, contentProof, reasonText } from './request/approval-request.ts';
import type { QuorumProgress } from './signatures/tally.ts';

/** A closing reason. The closing reasons are stored in rows and compared, so their text must not change. */
export const REASON_RULE_CHANGED = 'the rule or the key has changed';
export const RULE_CHANGED_MESSAGE =
  'the rule or the key has changed since approval was requested: request it again';
export const REASON_EXPIRED = 'its time is over';
export const REASON_USES_ROLLED_BACK = 'somebody else has set its uses back';
export const REASON_STATE_RESTORED = 'the state was put back';
/** In a cluster, precedes the approver's reason in the row of an approval whose last use was already reserved. */
export const REJECTED_DURING_LAST_USE = 'it was rejected after its last use was taken: ';

/** The message for a caller that arrives while the approval is being closed, or just after. */
export const JUST_CLOSED = 'the approval was closed during your request';

/** Identical for a missing approval and for one that the caller may not see, so that existence is not revealed. */
const NO_SUCH = 'the approval does not exist, or you may not see it';
export const MAX_REASON_BYTES = 500;

export function approvalRequiredFailure(id: string, message: string): Failure {
  return new Failure('APPROVAL_REQUIRED', message, { metadata: { approval: id } });
}

/** The metadata tells the caller that waiting cannot help. */
export function tooFewApproversFailure(id: string, message: string): Failure {
  return new Failure('APPROVAL_REQUIRED', message, { metadata: { approval: id, approvers: 'too-few' } });
}

/** The failure for a caller that is waiting for, or holds a use of, an approval that is no longer open. */
export function approvalEndedFailure(
  id: string,
  ending: { readonly state: string; readonly reason: string } | undefined,
): Failure {
  if (ending === undefined) return approvalRequiredFailure(id, 'the approval does not exist');
  const { state, reason } = ending;
  const isFinal = state === 'rejected' || state === 'withdrawn' || state === 'expired';
  return new Failure(
    'APPROVAL_REQUIRED',
    reason === ''
      ? `the approval is ${state}`
      : `the approval is ${state}: ${escapeHidden(reasonText(reason))}`,
    { metadata: { approval: id, ...(isFinal && { state }) } },
  );
}

/**
 * The failure for a request whose approval lacks votes, or is in its waiting period.
 * @param rejection the reason of an earlier rejection, which a client that waited out the cooldown has not reported
 */
export function quorumNotMetFailure(
  { row, act, votes }: OpenApproval,
  progress: QuorumProgress,
  rejection?: string,
): Failure {
  const { counting, approvals, needed, isTooLate } = progress;
  const lost = new Set(votes.map(({ approver }) => approver)).size - counting.length;
  const more = lost === 0 ? '' : `; ${lost} more no longer ${lost === 1 ? 'counts' : 'count'}`;
  const received = `${approvals} of ${needed} approvals received${more}`;
  if (isTooLate) {
    const metadata = { approval: row.id, approvers: 'too-late' };
    return new Failure('APPROVAL_REQUIRED', `${received}; ${tooLateText(act)}`, { metadata });
  }
  const earlier =
    rejection === undefined ? '' : `; an earlier request was rejected: ${escapeHidden(rejection)}`;
  return waitingFailure(
    row.id,
    `${received}${pendingText(progress)}; expires at ${act.notAfter}${earlier}`,
    progress,
  );
}

type Pending = Pick<QuorumProgress, 'openBranches' | 'wait'>;

/** The failure for a caller whose wait has timed out. */
export function notYetApprovedFailure(id: string, pending: Pending = { openBranches: [] }): Failure {
  return waitingFailure(id, `not yet approved${pendingText(pending)}`, pending);
}

function pendingText({ openBranches, wait }: Pending): string {
  return wait === undefined ? stillNeeded(openBranches) : `; the waiting period ends at ${wait.until}`;
}

function waitingFailure(id: string, message: string, { openBranches, wait }: Pending): Failure {
  const metadata = {
    approval: id,
    ...(openBranches.length > 0 && { open_seats: formatBranches(openBranches) }),
    ...(wait && { waits_until: wait.until }),
  };
  return new Failure('APPROVAL_REQUIRED', message, { metadata });
}

export function tooLateText({ waitSeconds = 0, notAfter }: ApprovalRequest): string {
  return `it is too late to vote: the waiting period of ${formatDuration(waitSeconds * 1000)} would not end before the request expires at ${notAfter}, so the requester must withdraw it and ask again`;
}

export function noSuchApproval(): Failure {
  return new Failure('REQUEST_INVALID', NO_SUCH);
}

export function alreadyClosedFailure({ state, reason }: Pick<ApprovalRow, 'state' | 'reason'>): Failure {
  return new Failure(
    'REQUEST_INVALID',
    `the approval is already ${state}${reason === '' ? '' : `: ${escapeHidden(reasonText(reason))}`}`,
  );
}

/** The failure for a rejection of an approval that something else has closed. */
export function rejectedTooLateFailure(row: ApprovalRow): Failure {
  const { state, reason, closedBy, used } = row;
  if (state === 'rejected') {
    return new Failure(
      'REQUEST_INVALID',
      `the approval is already rejected by \`${closedBy}\`: ${escapeHidden(reason)}`,
    );
  }
  if (state !== 'used') return alreadyClosedFailure(row);
  const spent = used > 1 ? `, ${used} times` : '';
  const underWay = reason === '' ? '' : '; only a use that has not reached a token yet is cancelled';
  return new Failure(
    'REQUEST_INVALID',
    `the rejection came too late: the approval is already used${spent}${underWay}`,
  );
}

/** @throws Failure REQUEST_INVALID */
export function requireReason(reason: string): void {
  if (reason.trim() === '') throw new Failure('REQUEST_INVALID', 'a reason is required for the audit log');
  const bytes = Buffer.byteLength(reason);
  if (bytes <= MAX_REASON_BYTES) return;
  throw new Failure(
    'REQUEST_INVALID',
    `the reason is ${bytes} bytes long in UTF-8, and the limit is ${MAX_REASON_BYTES}: shorten it, and send it again`,
  );
}

/** Requires proof that the approver fetched the content, not just its digest. @throws Failure REQUEST_INVALID */
export function requireContent(id: string, content: Uint8Array | undefined, proof: string): void {
  if (content === undefined) {
    throw new Failure(
      'REQUEST_INVALID',
      'the broker no longer has the content: the requester must repeat the request',
    );
  }
  if (contentProof(id, content) !== proof) {
    throw new Failure(
      'REQUEST_INVALID',
      'the approval request contains only the digest of its content: fetch and read the content, then approve with the content proof',
    );
  }
}

/** Auditors and the startup check need the whole vote in its entry. @throws Failure REQUEST_INVALID */
export function requireFitsInEntry({ detail }: EntryDraft): void {
  if (Buffer.byteLength(canonicalize(detail)) > BOUNDS.detail)
    throw new Failure(
      'REQUEST_INVALID',
      'the approval request, key and signature do not fit in an audit entry: sign with a smaller key or a shorter header',
    );
}

/** @throws Failure BUSY if the store is unavailable or its response was lost */
export async function awaitStore<T>(answer: Promise<T>): Promise<T> {
  try {
    return await answer;
  } catch (cause) {
    throw asFailure(cause);
  }
}

export function asFailure(cause: unknown): Failure {
  if (cause instanceof Failure) return cause;
  if (isDiskFull(cause)) {
    return new Failure('BUSY', describeWriteFailure(cause), { because: 'disk-full', cause });
  }
  return new Failure('BUSY', 'the approval state is temporarily unavailable', { cause });
}

/** Returns the leaf index. @throws Failure AUDIT_UNAVAILABLE, AUDIT_INCONSISTENT */
export async function appendApprovalEntry(
  audit: Pick<AuditLog, 'append'>,
  draft: EntryDraft,
): Promise<number> {
  try {
    return (await audit.append(draft)).leafIndex;
  } catch (cause) {
    if (!(cause instanceof AuditError)) throw cause;
    throw new Failure(cause.reason, 'the audit log cannot be written, so nothing is approved', { cause });
  }
}

/** The metadata lets `sign-files` ask for a new approval of such files. */
export function alreadySignedFailure(id: string): Failure {
  return new Failure('POLICY_DENIED', `approval ${id} has already been used for this file`, {
    because: 'approval-terms',
    metadata: { signed_under: id },
  });
}
