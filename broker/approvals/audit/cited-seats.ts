/** Verifies offline the seats that a use records for its votes under a quorum with `all` or `any`. */

import type { Branch, Seats } from '../../../policy/quorum.ts';
import { type GroupDirectory, isMember, seatCount } from '../../../policy/rule/seats.ts';
import type { ApprovalRequest } from '../request/approval-request.ts';
import { isThreshold } from '../signatures/tally.ts';
import type { CitedApproval } from './used-approval.ts';

/** Returns the signed parts that the use says its votes fill. Empty if it names no branch of the request. */
export function citedBranch({ all, any }: ApprovalRequest, { branch = -1 }: CitedApproval): Branch {
  return all ?? any?.[branch] ?? [];
}

/** Returns the part in which the use says that its vote number `at` fills a seat. */
export function citedPart(act: ApprovalRequest, cited: CitedApproval, at: number): Seats | undefined {
  const index = cited.seats?.[at];
  return index === undefined ? undefined : citedBranch(act, cited)[index];
}

/** Checks that the votes fill exactly the signed seats and, if the policy is available, that each voter may. */
export function seatProblems(
  act: ApprovalRequest,
  cited: CitedApproval,
  votes: readonly { readonly approver: string }[],
  policy: GroupDirectory | undefined,
): string[] {
  if (isThreshold(act)) return [];
  const all = citedBranch(act, cited);
  if (all.length === 0) return ['it names no branch of the approval request'];
  const { seats = [] } = cited;
  const isFull = all.every(({ approvals }, part) => seats.filter((one) => one === part).length === approvals);
  const hasOneEach = seats.length === votes.length && seats.length === seatCount(all);
  if (!isFull || !hasOneEach) return ['its votes do not fill the seats of the approval request'];
  if (policy === undefined) return [];
  return votes.flatMap(({ approver }, at) => {
    const groups = citedPart(act, cited, at)?.groups ?? [];
    if (isMember(approver, { groups }, policy)) return [];
    return `under the policy at the time, \`${approver}\` is not in ${groups.join(' or ')}`;
  });
}
