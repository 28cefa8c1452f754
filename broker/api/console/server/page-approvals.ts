/** Adapts the approval service for the approvers' pages. The service decides what each approver may see and do. */

import { escapeHidden } from '../../../../policy/names/display-text.ts';
import type { ApprovalPolicy } from '../../../../policy/quorum.ts';
import type { ApprovalService } from '../../../approvals/approval-service.ts';
import { describeRequester, renderApprovalRequest } from '../../../approvals/request/approval-request.ts';
import { checkApproverEligibility, type IsFrozen } from '../../../approvals/signatures/tally.ts';
import type { ApprovalView } from '../../../approvals/views/approval-view.ts';
import type { Voter } from '../../../approvals/vote-handler.ts';
import type { ApprovalDetail, ApprovalSummary } from '../../../proto/page-calls.ts';
import type { PageApprovals, SignedInApprover } from './webauthn-pages.ts';

interface ApprovalDeskOptions {
  readonly service: Pick<ApprovalService, 'list' | 'get' | 'attachment' | 'approve' | 'reject'>;
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
}

export function createPageApprovals({ service, policy, isFrozen }: ApprovalDeskOptions): PageApprovals {
  const summary = (view: ApprovalView, approver: string): ApprovalSummary => ({
    id: view.id,
    operation: view.act.operation,
    key: view.act.key,
    requester: describeRequester(view.act),
    rule: view.act.rule,
    notAfter: view.act.notAfter,
    approvals: view.approvals,
    approvalsNeeded: view.quorum.approvals,
    vote: view.votes.some((vote) => vote.approver === approver && vote.counts)
      ? 'approve'
      : view.state === 'rejected' && view.closedBy === approver
        ? 'reject'
        : 'none',
    isEmergency: view.quorum.emergency,
  });
  const mayApprove = ({ state, quorum, act }: ApprovalView, approver: string): boolean =>
    state === 'open' &&
    quorum.methods.includes('webauthn') &&
    // This only hides the button. The service repeats the check when it receives a vote.
    checkApproverEligibility(approver, quorum, act, {
      policy: policy(),
      isFrozen,
      isBrokerHeldKey: () => false,
    }) === undefined;
  return {
    list: async ({ approver }) =>
      (await service.list(approver))
        .filter(({ state }) => state === 'open')
        .map((view) => summary(view, approver)),
    get: async ({ approver }, id): Promise<ApprovalDetail | undefined> => {
      const view = await service.get(id, { approver });
      return (
        view && {
          ...summary(view, approver),
          state: view.state,
          why: escapeHidden(view.why),
          lostVotes: lostVotesOf(view),
          text: renderApprovalRequest(view.act),
          document: view.document,
          documentText: escapeHidden(view.document),
          hasAttachment: view.act.content.kind === 'attached',
          canApprove: mayApprove(view, approver),
        }
      );
    },
    attachment: ({ approver }, id) => service.attachment(id, approver),
    approve: async (person, id, signature, contentProof) =>
      (await service.approve(id, person.approver, signature, voter(person), contentProof)).state,
    reject: async (person, id, reason) => (await service.reject(id, reason, voter(person))).state,
  };
}

function lostVotesOf({ votes }: ApprovalView): readonly string[] {
  return [...Map.groupBy(votes, ({ approver }) => approver)].flatMap(([approver, own]) =>
    own.some(({ lost }) => lost === '') ? [] : `${approver} ${own.at(-1)!.lost}`,
  );
}

function voter({ approver, spiffeId, peer }: SignedInApprover): Voter {
  // An approver may have no SPIFFE ID. On the pages, the passkey identifies the approver.
  return { approver, spiffeId: spiffeId ?? '', peer };
}
