/** Lets a workload list and withdraw its own approval requests. */

import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { ApprovalView } from '../../approvals/views/approval-view.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import { type Admission, actorOf, isRequester, jobOf } from '../../keyuse/withdrawal.ts';
import { MAX_OWN_APPROVALS } from '../../proto/list-limits.ts';
import type { KeyUseHandlers } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import { WRONG_NETWORK } from './own-network.ts';

const NOT_YOURS = 'the approval request does not exist, or belongs to another workload or run';

/** @param stopsAtAddress true if the caller's rules allow nothing from its address, which it then also reports */
export function ownApprovalHandlers(
  approvals: ApprovalService,
  callerValidator: Pick<CallerValidator, 'identify' | 'refuse'>,
  stopsAtAddress: (caller: Caller, operation: string) => boolean,
  admission: Admission,
): Pick<KeyUseHandlers, 'ListOwnApprovals' | 'WithdrawOwnApproval'> {
  const listCodec = methodCodec('KeyUse', 'ListOwnApprovals');
  const withdrawCodec = methodCodec('KeyUse', 'WithdrawOwnApproval');
  return {
    ListOwnApprovals: async (caller, call, payload) => {
      listCodec.decode(payload);
      await callerValidator.identify(caller, call, 'Approvals.List');
      const isAdmitted = admission(caller);
      const requested = await approvals.list((act) => isRequester(caller, act), { limit: MAX_OWN_APPROVALS });
      const views = requested.filter(({ act, claimSets }) => isAdmitted(act, claimSets));
      // The caller may have been frozen meanwhile.
      await callerValidator.identify(caller, call, 'Approvals.List');
      return listCodec.encode({ approvals: views.map(summaryOf) });
    },

    WithdrawOwnApproval: async (caller, call, payload) => {
      const { id, unlessNeeded } = withdrawCodec.decode(payload);
      await callerValidator.identify(caller, call, 'Approvals.Withdraw');
      const by = actorOf(caller);
      const view = await approvals.get(id, by);
      await callerValidator.identify(caller, call, 'Approvals.Withdraw');
      const deny = (why: string): Promise<Failure> =>
        callerValidator.refuse(caller, call, 'Approvals.Withdraw', new Failure('POLICY_DENIED', why));
      if (view === undefined || !isRequester(caller, view.act)) throw await deny(NOT_YOURS);
      // A thief could otherwise cancel each request of the original.
      if (stopsAtAddress(caller, 'Approvals.Withdraw')) throw await deny(WRONG_NETWORK);
      if (!admission(caller)(view.act, view.claimSets)) throw await deny(NOT_YOURS);
      const isOpen = view.state === 'open' || view.state === 'approved';
      if (!isOpen) return withdrawCodec.encode({ approval: summaryOf(view) });
      if (unlessNeeded && !(await approvals.leave(id, jobOf(caller))))
        return withdrawCodec.encode({ approval: summaryOf(view) });
      return withdrawCodec.encode({ approval: summaryOf(await withdraw(approvals, id, by)) });
    },
  };
}

async function withdraw(
  approvals: ApprovalService,
  id: string,
  by: ReturnType<typeof actorOf>,
): Promise<ApprovalView> {
  try {
    return await approvals.withdraw(id, by);
  } catch (error) {
    // The jobs of a cancelled run arrive together, and another one may have been first.
    const now = await approvals.get(id, by);
    if (now?.state !== 'withdrawn') throw error;
    if (!(error instanceof Failure) || error.reason !== 'REQUEST_INVALID') throw error;
    return now;
  }
}

/** Leaves out the content, which another job with the same identity may have sent. */
function summaryOf({ id, state, approvals, approvalsNeeded, used, act, keyVersion }: ApprovalView) {
  const { operation, key, uses, notAfter, bound } = act;
  return {
    id,
    state,
    operation,
    key,
    keyVersion,
    approvals,
    approvalsNeeded,
    used,
    uses,
    notAfter,
    bound,
  };
}
