/** Adapts the approval service for the approvers' pages. The service decides what each approver may see and do. */

import type { ApprovalPolicy } from '../../../../policy/quorum.ts';
import { describeBranches } from '../../../../policy/rule/describe-quorum.ts';
import { seatsMet, wouldFillSeat } from '../../../../policy/rule/seats.ts';
import { TOO_LATE } from '../../../approvals/approval-lists.ts';
import type { ApprovalService } from '../../../approvals/approval-service.ts';
import { describeRequester, hasAttachment, reasonText } from '../../../approvals/request/approval-request.ts';
import { checkApproverEligibility, type IsFrozen } from '../../../approvals/signatures/tally.ts';
import { type ApprovalView, missingSeats, votersOf } from '../../../approvals/views/approval-view.ts';
import type { Voter } from '../../../approvals/vote-handler.ts';
import type { ApprovalDetail, ApprovalSummary, SignedRequest } from '../../../proto/page-calls.ts';
import { unsignedTerms } from './unsigned-terms.ts';
import type { PageApprovals, SignedInApprover } from './webauthn-pages.ts';

interface ApprovalDeskOptions {
  readonly service: Pick<ApprovalService, 'list' | 'recent' | 'get' | 'attachment' | 'approve' | 'reject'>;
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
}

const RECENT_DECISIONS = 10;
const MAX_OPEN = 100;

export function createPageApprovals({ service, policy, isFrozen }: ApprovalDeskOptions): PageApprovals {
  const summary = (view: ApprovalView, approver: string): ApprovalSummary => ({
    id: view.id,
    operation: view.act.operation,
    key: view.act.key,
    keyVersion: view.keyVersion,
    requester: describeRequester(view.act),
    rule: view.act.rule,
    notAfter: view.act.notAfter,
    approvals: view.approvals,
    approvalsNeeded: view.approvalsNeeded,
    openSeats: describeBranches(missingSeats(view)),
    waitsUntil: view.waitsUntil,
    fillsNoSeat: fillsNoSeat(view, approver, policy()),
    blocked: view.blocked,
    vote:
      view.state === 'rejected' && view.closedBy === approver
        ? 'reject'
        : // No vote counts once the request is closed.
          view.votes.some((vote) => vote.approver === approver && (vote.counts || view.state !== 'open'))
          ? 'approve'
          : 'none',
    state: view.state,
    openedAt: view.openedAt,
    claimedReason: view.act.context?.reason ?? view.why,
    source: ['repository', 'project_path', 'ref'].flatMap((name) => view.claims?.[name] ?? []).join(' '),
    isEmergency: view.quorum.emergency,
  });
  // This only hides the button. The service repeats the check when it receives a vote.
  const eligibility = (
    view: ApprovalView,
    approver: string,
  ): Pick<ApprovalDetail, 'canApprove' | 'whyNot'> => {
    if (view.state !== 'open') return { canApprove: false };
    if (view.blocked === TOO_LATE) return { canApprove: false };
    const context = { policy: policy(), isFrozen, isBrokerHeldKey: () => false };
    const reason =
      checkApproverEligibility(
        approver,
        view.quorum,
        { ...view.act, claimSets: view.actors ?? [] },
        context,
      ) ??
      (view.quorum.methods.includes('webauthn')
        ? undefined
        : 'must use the command line, because the rule does not accept passkeys');
    return { canApprove: reason === undefined, whyNot: reason && `${approver} ${reason}` };
  };
  return {
    list: async ({ approver }) => {
      const open = await service.list(approver, { limit: MAX_OPEN + 1 });
      const recent = await service.recent(approver, RECENT_DECISIONS);
      return {
        open: open
          .slice(0, MAX_OPEN)
          .flatMap((view) => (view.state === 'open' ? summary(view, approver) : [])),
        isOpenComplete: open.length <= MAX_OPEN,
        recent: recent.views.map((view) => summary(view, approver)),
        isRecentComplete: recent.isComplete,
      };
    },
    get: async ({ approver }, id): Promise<ApprovalDetail | undefined> => {
      const view = await service.get(id, { approver });
      return (
        view && {
          ...summary(view, approver),
          why: view.why,
          ruleDescription: policy().ruleDescription(view.act.rule),
          unsignedTerms: unsignedTerms(view.quorum),
          votes: votersOf(view),
          closedBy: view.closedBy,
          closeReason: reasonText(view.reason),
          document: signedDocument(view),
          hasAttachment: hasAttachment(view.act.content),
          claims: view.claims,
          digest: view.digest,
          ...eligibility(view, approver),
        }
      );
    },
    attachment: ({ approver }, id) => service.attachment(id, approver),
    approve: async (person, id, signature, contentProof) =>
      (await service.approve(id, person.approver, signature, voter(person), contentProof)).state,
    reject: async (person, id, reason) => (await service.reject(id, reason, voter(person))).state,
  };
}

/** Does not compile if the document has a member that the page does not know. */
function signedDocument({ act, document }: ApprovalView): string {
  act satisfies SignedRequest & Record<Exclude<keyof typeof act, keyof SignedRequest>, never>;
  return document;
}

function fillsNoSeat({ state, quorum, votes }: ApprovalView, id: string, policy: ApprovalPolicy): boolean {
  if (state !== 'open') return false;
  const voters = votes.filter(({ counts }) => counts).map(({ approver }) => approver);
  if (voters.includes(id)) return false;
  if (seatsMet(quorum, voters, policy)) return true;
  return !wouldFillSeat(quorum, voters, id, policy);
}

function voter({ approver, spiffeId, peer }: SignedInApprover): Voter {
  // An approver may have no SPIFFE ID. On the pages, the passkey identifies the approver.
  return { approver, spiffeId: spiffeId ?? '', peer };
}
