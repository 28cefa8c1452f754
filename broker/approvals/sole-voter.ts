/** Keeps one person from approving their own request if the policy does not say who an approver is. */

import { type ApprovalPolicy, type Approver, GOVERNANCE_RULE, type Quorum } from '../../policy/quorum.ts';
import { seatsMet } from '../../policy/rule/seats.ts';
import type { ApprovalRequest } from './request/approval-request.ts';

/** Returns a rejection reason if this vote alone would approve an operator's request, and may be that operator's. */
export function checkSoleVoter(
  id: string,
  quorum: Quorum,
  { requester, rule }: Pick<ApprovalRequest, 'requester' | 'rule'>,
  policy: ApprovalPolicy,
): string | undefined {
  if (policy.ownRoles(requester).length === 0) return undefined;
  if (!seatsMet(quorum, [id], policy)) return undefined;
  const stated = [...policy.approvers.values()].filter(statesIdentity);
  const statedIds = stated.map((approver) => approver.id);
  if (statedIds.includes(id)) return undefined;
  const isSomebodyElse = stated.some(({ spiffeId }) => spiffeId === requester);
  if (isSomebodyElse) return undefined;
  // Only votes under `governance` can state the identity. If nobody else has enough, a refusal would lock the policy.
  const isGoverned = rule === GOVERNANCE_RULE && policy.governance !== undefined;
  if (isGoverned && !seatsMet(quorum, statedIds, policy)) return undefined;
  return 'may be the requester, and cannot approve alone: add their `spiffeId` to the policy, or `spiffeId: none` if they have none';
}

function statesIdentity({ spiffeId, hasNoSpiffeId }: Approver): boolean {
  return spiffeId !== undefined || hasNoSpiffeId === true;
}
