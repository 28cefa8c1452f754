/** Puts a request's state into words, for the list and for the request's own view. */

import type { ApprovalSummary } from '../../../proto/page-calls.ts';
import { capitalised, localTime, node } from './request.ts';

const EARLIER = {
  same: { style: 'badge repeated', text: 'Rejected before' },
  similar: { style: 'badge', text: 'A similar one was rejected' },
} as const;

/** True if the request can still be used, now or after more votes. */
export function isLive({ state }: Pick<ApprovalSummary, 'state'>): boolean {
  return state === 'open' || state === 'approved';
}

/** `isKnown` is false if the broker's state may have moved on from `approval`. */
export function statusOf(approval: ApprovalSummary, isKnown: boolean): (Node | string)[] {
  const earlier = approval.rejectedBefore && EARLIER[approval.rejectedBefore];
  return [
    approval.isEmergency ? node('span', 'badge rejected', 'Emergency access') : '',
    earlier ? node('span', earlier.style, earlier.text) : '',
    ...(isKnown ? progressOf(approval) : [node('span', 'badge', 'State not known')]),
  ];
}

function progressOf(approval: ApprovalSummary): (Node | string)[] {
  const { state, vote, approvals, approvalsNeeded, notAfter, openedAt } = approval;
  const label = state === 'open' ? `${approvals} of ${approvalsNeeded} approvals` : capitalised(state);
  const time = isLive(approval) ? `Expires ${localTime(notAfter)}` : `Requested ${localTime(openedAt)}`;
  return [
    node('span', `badge ${state}`, approval.waitsUntil ? 'Waiting period' : label),
    approval.blocked ? node('span', 'badge rejected', capitalised(approval.blocked)) : '',
    approval.openSeats ? node('span', 'small', `Still needs ${approval.openSeats}`) : '',
    vote === 'none' ? '' : node('span', 'badge', vote === 'approve' ? 'You approved' : 'You rejected'),
    usesPart(approval),
    node('span', 'small', time),
  ];
}

function usesPart({ state, used, uses }: ApprovalSummary): Node | string {
  const mayHaveUses = state === 'approved' || used > 0;
  if (!mayHaveUses || (state === 'used' && uses === 1)) return '';
  return node('strong', 'small', `${used} of ${uses} ${uses === 1 ? 'use' : 'uses'} spent`);
}

export function waitText(until: string): string {
  return `The quorum is met. Unless an approver rejects the request, it can be used from ${localTime(until)}.`;
}
