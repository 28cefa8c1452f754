/** Keeps one person from approving their own request if the policy does not say who an approver is. */

import { type ApprovalPolicy, GOVERNANCE_RULE, type Quorum } from '../../policy/quorum.ts';
import { seatsMet } from '../../policy/rule/seats.ts';
import type { ApprovalRequest } from './request/approval-request.ts';

/** Returns a rejection reason if this vote alone would approve an operator's request, and may be that operator's. */
export function checkSoleVoter(
  id: string,
  quorum: Quorum,
  { requester, rule }: Pick<ApprovalRequest, 'requester' | 'rule'>,
  policy: ApprovalPolicy,
): string | undefined {
  // Only a vote under `governance` could state the identity, so a refusal would lock the policy for good.
  if (rule === GOVERNANCE_RULE && policy.governance !== undefined) return undefined;
  if (policy.ownRoles(requester).length === 0) return undefined;
  const approver = policy.approvers.get(id);
  if (approver?.spiffeId !== undefined || approver?.hasNoSpiffeId) return undefined;
  if (!seatsMet(quorum, [id], policy)) return undefined;
  const isSomebodyElse = policy.approvers.values().some(({ spiffeId }) => spiffeId === requester);
  if (isSomebodyElse) return undefined;
  return 'may be the requester, and cannot approve alone: add their `spiffeId` to the policy, or `spiffeId: none` if they have none';
}
