/** Adapts the approval service for the approvers' pages. The service decides what each approver may see and do. */

import type { ApprovalPolicy } from '../../../../policy/quorum.ts';
import { describeBranches } from '../../../../policy/rule/describe-quorum.ts';
import { seatsMet, wouldFillSeat } from '../../../../policy/rule/seats.ts';
import { TOO_LATE } from '../../../approvals/approval-lists.ts';
import type { ApprovalService } from '../../../approvals/approval-service.ts';
import { MAX_REASON_BYTES } from '../../../approvals/refusals.ts';
import { describeRequester, hasAttachment, reasonText } from '../../../approvals/request/approval-request.ts';
import { isPending, missingContentText, rejectionText } from '../../../approvals/request/outcome-texts.ts';
import {
  acceptsMethod,
  checkApproverEligibility,
  type IsFrozen,
} from '../../../approvals/signatures/tally.ts';
import { type ApprovalView, missingSeats, votersOf } from '../../../approvals/views/approval-view.ts';
import type { Voter } from '../../../approvals/vote-handler.ts';
import type { ApprovalDetail, ApprovalSummary, SignedRequest } from '../../../proto/page-calls.ts';
import { unsignedTerms } from './unsigned-terms.ts';
import type { PageApprovals, SignedInApprover } from './webauthn-pages.ts';

interface ApprovalDeskOptions {
  readonly service: Pick<ApprovalService, 'pending' | 'recent' | 'get' | 'attachment' | 'approve' | 'reject'>;
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
}

const RECENT_DECISIONS = 10;
const MAX_LISTED = 100;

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
    vote: voteOf(view, approver),
    state: view.state,
    openedAt: view.openedAt,
    claimedReason: view.act.context?.reason ?? view.why,
    source: ['repository', 'project_path', 'ref'].flatMap((name) => view.claims?.[name] ?? []).join(' '),
    isEmergency: view.quorum.emergency,
    used: view.used,
    uses: view.act.uses,
    rejectedBefore: rejectionMark(view),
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
      (acceptsMethod(view.quorum, approver, 'webauthn', policy())
        ? undefined
        : 'must use the command line, because the rule does not accept passkeys');
    return { canApprove: reason === undefined, whyNot: reason && `${approver} ${reason}` };
  };
  return {
    list: async ({ approver }) => {
      const { views, ...completeness } = await service.pending(approver, MAX_LISTED);
      const recent = await service.recent(approver, RECENT_DECISIONS);
      const inState = (state: string): ApprovalSummary[] =>
        views.filter((view) => view.state === state).map((view) => summary(view, approver));
      return {
        open: inState('open'),
        approved: inState('approved'),
        ...completeness,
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
          contentGone: contentGone(view),
          canReject: isPending(view.state),
          maxReasonBytes: MAX_REASON_BYTES,
          earlierRejections: view.earlierRejections,
          moreRejections: view.moreRejections,
          claims: view.claims,
          digest: view.digest,
          ...eligibility(view, approver),
        }
      );
    },
    attachment: async ({ approver }, id) => {
      const content = await service.attachment(id, approver);
      if (content !== undefined) return content;
      const view = await service.get(id, { approver });
      return view && sentence(missingContentText(view));
    },
    approve: async (person, id, signature, contentProof) =>
      (await service.approve(id, person.approver, signature, voter(person), contentProof)).state,
    reject: async (person, id, reason) => {
      const { state, used, act } = await service.reject(id, reason, voter(person));
      return { state, outcome: sentence(rejectionText(used, act.uses)) };
    },
  };
}

function voteOf({ state, closedBy, votes }: ApprovalView, id: string): ApprovalSummary['vote'] {
  if (state === 'rejected' && closedBy === id) return 'reject';
  // No vote counts once the request is closed.
  const hasApproved = votes.some(({ approver, counts }) => approver === id && (counts || state !== 'open'));
  return hasApproved ? 'approve' : 'none';
}

function rejectionMark({
  state,
  earlierRejections: [first],
}: ApprovalView): ApprovalSummary['rejectedBefore'] {
  if (first === undefined || !isPending(state)) return undefined;
  return first.isSame ? 'same' : 'similar';
}

function contentGone(view: ApprovalView): string | undefined {
  if (isPending(view.state) || !hasAttachment(view.act.content)) return undefined;
  return sentence(missingContentText(view));
}

function sentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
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
