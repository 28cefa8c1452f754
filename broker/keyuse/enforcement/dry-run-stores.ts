/** Read-only views of the limit, guard and approval stores. A dry run gets a real decision but reserves nothing. */

import { describeQuorum } from '../../../policy/rule/describe-quorum.ts';
import type { ApprovalRequirement, ApprovalUse } from '../../approvals/request/approval-requirement.ts';
import { termsOf } from '../../approvals/request/terms.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { EnforcerOptions } from './enforcer.ts';

const nothing = (): undefined => undefined;
const NOT_USED: ApprovalUse = {
  id: '',
  use: 0,
  votes: [],
  isEmergency: false,
  record: {},
  rejectionReason: nothing,
  release: async () => undefined,
  keep: nothing,
};

export function dryRunStores({
  limits,
  periods,
  state,
  budgets,
  carried,
  refusals,
  approvals,
  now,
}: EnforcerOptions): EnforcerOptions {
  return {
    limits: {
      consume: async (charges, nowMs) =>
        (await limits.refusal(charges, nowMs)) ?? { ok: true, returns: [], release: nothing },
      refusal: (charges, nowMs) => limits.refusal(charges, nowMs),
    },
    state: {
      reserve: (claims) => state.refusal(claims),
      refusal: (claims) => state.refusal(claims),
      write: async () => undefined,
    },
    periods,
    budgets,
    carried,
    refusals: { refused: nothing, penalty: (spiffeId, nowMs) => refusals.penalty(spiffeId, nowMs) },
    approvals: {
      revalidateUse: (approvalRequirement, used) => approvals.revalidateUse(approvalRequirement, used),
      approved: (id, signal) => approvals.approved(id, signal),
      isApproved: (approvalRequirement) => approvals.isApproved(approvalRequirement),
      take: async (approvalRequirement) => {
        if (await approvals.isApproved(approvalRequirement)) return NOT_USED;
        throw notApproved(approvalRequirement);
      },
    },
    now,
  };
}

function notApproved(approvalRequirement: ApprovalRequirement): Failure {
  try {
    // If no approval request could be created, report that permanent error instead.
    termsOf(approvalRequirement, () => '');
  } catch (error) {
    if (error instanceof Failure) return error;
    throw error;
  }
  return new Failure('APPROVAL_REQUIRED', `needs ${describeQuorum(approvalRequirement.allowance.quorum!)}`);
}
