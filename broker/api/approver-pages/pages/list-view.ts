/** Renders the lists of open, approved and closed requests. */

import type { ApprovalList, ApprovalSummary } from '../../../proto/page-calls.ts';
import { identity, node, prose, titleOf } from './request.ts';
import { fill, linkTo, setVisible } from './screen.ts';
import { statusOf, waitText } from './status.ts';

export function clearList(): void {
  for (const id of ['list', 'approved', 'recent']) fill(id);
}

/** `isKnown` is false if the broker's state may have moved on from `list`. */
export function drawList(list: ApprovalList, isKnown: boolean): void {
  const { open, approved, recent, isOpenComplete, isApprovedComplete, isRecentComplete } = list;
  const items = (summaries: readonly ApprovalSummary[]): HTMLElement[] =>
    summaries.map((summary) => itemOf(summary, isKnown));
  fill('list', ...items(open));
  setVisible('list-empty', open.length === 0 && isOpenComplete && isKnown);
  setVisible('list-incomplete', !isOpenComplete);
  fill('approved', ...items(approved));
  setVisible('approved-view', approved.length > 0 || !isApprovedComplete);
  setVisible('approved-incomplete', !isApprovedComplete);
  fill('recent', ...items(recent));
  setVisible('recent-view', recent.length > 0 || !isRecentComplete);
  setVisible('recent-incomplete', !isRecentComplete);
}

function itemOf(approval: ApprovalSummary, isKnown: boolean): HTMLElement {
  const link = linkTo(
    approval.id,
    approval.isEmergency ? 'card emergency' : 'card',
    node('strong', '', titleOf(approval, approval.keyVersion)),
    identity(approval.requester),
    approval.source ? node('span', 'small', 'Opened from ', identity(approval.source)) : '',
    approval.claimedReason &&
      node('span', 'small', 'Requester’s claim: ', node('q', '', prose(approval.claimedReason))),
    node('span', 'status', ...statusOf(approval, isKnown)),
    isKnown && approval.waitsUntil ? node('span', 'small', waitText(approval.waitsUntil)) : '',
    isKnown && approval.fillsNoSeat ? node('span', 'small', 'Your approval would fill no seat.') : '',
  );
  return node('li', '', link);
}
