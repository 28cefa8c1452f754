/** Words what has become of a request, for the approvers' pages, the API and the command line alike. */

import { type ApprovalRequest, hasAttachment } from './approval-request.ts';

/** True until the request is used or closed in another way. Until then, an approver can reject it. */
export function isPending(state: string): boolean {
  return state === 'open' || state === 'approved';
}

/** Says why the broker returns no attachment to someone who may see the request. */
export function missingContentText({
  state,
  act,
}: {
  readonly state: string;
  readonly act: ApprovalRequest;
}): string {
  if (!hasAttachment(act.content)) return 'the request has no attachment: its content is inline';
  if (!isPending(state)) return `the request is already ${state}, so its content is deleted`;
  return 'the broker no longer has the content: the requester must repeat the request';
}

/** Says what a rejection that the broker accepted has stopped. */
export function rejectionText(used: number, uses: number): string {
  if (used === 0) return 'rejected';
  if (used < uses) {
    return `rejected: ${used} of ${uses} uses ${used === 1 ? 'was' : 'were'} already spent, and no more are allowed`;
  }
  return `rejected, but perhaps too late: use ${used} of ${uses} had already started, and the audit log shows whether it completed`;
}
