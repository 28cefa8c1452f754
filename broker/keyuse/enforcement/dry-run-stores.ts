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
  objection: nothing,
  giveBack: async () => undefined,
  keep: nothing,
};

export function dryRunStores({ limits, state, refusals, approvals, now }: EnforcerOptions): EnforcerOptions {
  return {
    limits: {
      consume: async (charges, nowMs) =>
        (await limits.refusal(charges, nowMs)) ?? { ok: true, returns: [], giveBack: nothing },
      refusal: (charges, nowMs) => limits.refusal(charges, nowMs),
    },
    state: {
      reserve: (claims) => state.refusal(claims),
      refusal: (claims) => state.refusal(claims),
      write: async () => undefined,
    },
    refusals: { refused: nothing, penalty: (spiffeId, nowMs) => refusals.penalty(spiffeId, nowMs) },
    approvals: {
      revalidateUse: (petition, used) => approvals.revalidateUse(petition, used),
      approved: (id, signal) => approvals.approved(id, signal),
      isApproved: (petition) => approvals.isApproved(petition),
      take: async (petition) => {
        if (await approvals.isApproved(petition)) return NOT_USED;
        throw notApproved(petition);
      },
    },
    now,
  };
}

function notApproved(petition: ApprovalRequirement): Failure {
  try {
    // If no approval request could be created, report that permanent error instead.
    termsOf(petition, () => '');
  } catch (error) {
    if (error instanceof Failure) return error;
    throw error;
  }
  return new Failure('APPROVAL_REQUIRED', `needs ${describeQuorum(petition.allowance.quorum!)}`);
}
