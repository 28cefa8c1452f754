/** Builds the API view of an approval and the payload of its notifications. */

import { escapeHidden } from '../../../policy/names/display-text.ts';
import type { Branch, Quorum, Seats } from '../../../policy/quorum.ts';
import { describeBranches, formatBranches } from '../../../policy/rule/describe-quorum.ts';
import type { EarlierRejection } from '../../proto/page-calls.ts';
import type {
  ApprovalNotificationRow,
  ApprovalRow,
  ApprovalVoteRow,
} from '../../state/tables/approval-rows.ts';
import {
  type ApprovalRequest,
  type ApprovalState,
  parseApprovalRequest,
  type VoteSignature,
} from '../request/approval-request.ts';
import { isPending } from '../request/outcome-texts.ts';
import { type ClaimSet, claimsForApprovers } from '../request/verified-claims.ts';
import { type QuorumProgress, voteKeyOf } from '../signatures/tally.ts';
import { keyVersionOf, type RunSource, runSourceOf } from './release-facts.ts';

export interface EarlierRejections {
  /** Those of the same request first, and then the newest first. */
  readonly earlierRejections: readonly EarlierRejection[];
  /** How many were left out. */
  readonly moreRejections: number;
}

export interface ApprovalView extends EarlierRejections {
  readonly id: string;
  readonly state: ApprovalState;
  /** Why an open request cannot be used whatever its votes, such as `the requester is frozen`. Otherwise empty. */
  readonly blocked: string;
  readonly act: ApprovalRequest;
  /** The exact text that approvers sign. */
  readonly document: string;
  /** The one key version that the request covers, even if `act` pins none. 0 if it uses no key. */
  readonly keyVersion: number;
  readonly quorum: Quorum;
  /** Every audited vote, whether or not it still counts. */
  readonly votes: readonly {
    readonly approver: string;
    readonly method: VoteSignature['method'];
    readonly leafIndex: number;
    /** Origin of the audit log that holds the vote's entry. Defaults to the request's origin. */
    readonly origin?: string;
    readonly counts: boolean;
    /** Why the vote no longer counts, such as `is frozen`. Empty if it counts or the approval is closed. */
    readonly lost: string;
  }[];
  /** The number of approvers whose votes currently count. Under `all`, the number of filled seats. */
  readonly approvals: number;
  /** Under `all`, the seats that an open request still needs. Otherwise empty. */
  readonly openSeats: readonly Seats[];
  /** Under `any`, the open seats of each branch. `approvals`, `approvalsNeeded` and `openSeats` describe the nearest. */
  readonly openBranches: readonly Branch[];
  readonly approvalsNeeded: number;
  /** During the waiting period, when it ends, in RFC 3339. */
  readonly waitsUntil?: string;
  readonly used: number;
  /** The requester's justification, or empty. It is not signed. */
  readonly why: string;
  /** The opening request's recorded claims and measurements. Only those in `act.bound` are signed. */
  readonly claims?: Readonly<Record<string, string>> | undefined;
  /** The same claims by issuer, which show whose run it is. */
  readonly claimSets?: readonly ClaimSet[];
  /** While the approval is open, the claims of everyone who acted in its run. */
  readonly actors?: readonly ClaimSet[] | undefined;
  /** A bare digest, in hex. Viewers check it against the signed hash. */
  readonly digest?: string | undefined;
  /** RFC 3339. */
  readonly openedAt: string;
  readonly closedAt?: string;
  /** Why the approval was closed, and by whom: an approver's id, the requester's SPIFFE ID or `lastmile`. */
  readonly reason: string;
  readonly closedBy: string;
  readonly openedLeaf: number;
  readonly change: number;
}

export function viewOf(
  row: ApprovalRow,
  { state, blocked }: Pick<ApprovalView, 'state' | 'blocked'>,
  quorum: Quorum,
  votes: readonly ApprovalVoteRow[],
  progress: QuorumProgress | undefined,
  objections?: ReadonlyMap<string, string | undefined>,
  neededWhenClosed: number = quorum.approvals,
): Omit<ApprovalView, keyof EarlierRejections> {
  const { facts } = row;
  const { counting = [], approvals = 0, openSeats = [], openBranches = [], wait } = progress ?? {};
  const places = new Set(counting.map(voteKeyOf));
  return {
    id: row.id,
    state,
    blocked,
    act: parseApprovalRequest(row.act),
    document: row.act,
    keyVersion: keyVersionOf(row.catalogEntry),
    quorum,
    votes: votes.flatMap(({ approver, signature, leaf, origin }) =>
      leaf === null
        ? []
        : [
            {
              approver,
              method: (JSON.parse(signature) as VoteSignature).method,
              leafIndex: leaf,
              ...(origin ? { origin } : {}),
              counts: places.has(voteKeyOf({ origin, leafIndex: leaf })),
              lost: objections?.get(voteKeyOf({ origin, leafIndex: leaf })) ?? '',
            },
          ],
    ),
    approvals,
    openSeats: state === 'open' ? openSeats : [],
    openBranches: state === 'open' && quorum.any ? openBranches : [],
    approvalsNeeded: progress?.needed ?? neededWhenClosed,
    ...(state === 'open' && wait && { waitsUntil: wait.until }),
    used: row.used,
    why: row.why,
    ...(facts && { claims: claimsForApprovers(facts.claimSets), ...facts }),
    openedAt: new Date(row.openedAt).toISOString(),
    ...(row.closedAt > 0 && { closedAt: new Date(row.closedAt).toISOString() }),
    reason: row.reason,
    closedBy: row.closedBy,
    openedLeaf: row.openedLeaf ?? 0,
    change: row.change,
  };
}

/** Returns each approver who approved, once. `lost` says why none of their votes counts any more, or is empty. */
export function votersOf({ votes }: ApprovalView): { readonly approver: string; readonly lost: string }[] {
  const voters = new Map<string, string>();
  for (const { approver, lost } of votes) {
    if (voters.get(approver) !== '') voters.set(approver, lost);
  }
  return [...voters].map(([approver, lost]) => ({ approver, lost }));
}

/** Under `all` or `any`, returns each way to complete the quorum. Otherwise, or if the quorum is met, returns none. */
export function missingSeats({
  openSeats,
  openBranches,
}: Pick<ApprovalView, 'openSeats' | 'openBranches'>): readonly Branch[] {
  if (openSeats.length === 0) return [];
  return openBranches.length === 0 ? [openSeats] : openBranches;
}

export type ApprovalNotificationKind =
  'opened' | 'reminder' | 'approved' | 'vote-lost' | 'rejected' | 'withdrawn' | 'expired' | 'emergency-used';

/** A notification about an approval. It identifies the request but never includes its content. */
export interface ApprovalNotification {
  /** Stable across redeliveries, so that receivers can deduplicate. */
  readonly id: string;
  readonly kind: ApprovalNotificationKind;
  /** RFC 3339. */
  readonly at: string;
  readonly approval: string;
  readonly origin: string;
  readonly requester: string;
  /** With delegation, the subject's SPIFFE ID. */
  readonly onBehalfOf?: string | undefined;
  readonly operation: string;
  readonly key: string;
  readonly keyVersion?: number;
  readonly source?: RunSource;
  readonly rule: string;
  readonly notAfter: string;
  readonly approvals: number;
  readonly approvalsNeeded: number;
  /** Under `all` or `any`, the seats that are open at delivery, as in `metadata.open_seats`. */
  readonly openSeats?: string;
  /** The same seats, in words. */
  readonly stillNeeds?: string;
  /** Approvers' ids, at delivery. */
  readonly approvedBy: readonly string[];
  readonly lostVotes: readonly string[];
  readonly rejectedBy?: string;
  /** While the request is pending, the latest rejection of the same request. */
  readonly repeats?: EarlierRejection | undefined;
  /** The requester's own claims, or empty. */
  readonly claimedReason: string;
  readonly ticket: string;
  /** During the waiting period, when it ends, in RFC 3339. */
  readonly waitsUntil?: string;
  readonly groups: readonly string[];
  readonly isEmergency: boolean;
  readonly reason: string;
}

export function approvalNotificationOf(
  row: ApprovalNotificationRow,
  view: ApprovalView,
): ApprovalNotification {
  const { act, quorum } = view;
  const voters = votersOf(view);
  const missing = missingSeats(view);
  const repeats = view.earlierRejections.find(({ isSame }) => isSame);
  return {
    id: `${row.approval}:${row.kind}:${row.at}`,
    kind: row.kind as ApprovalNotificationKind,
    at: new Date(row.at).toISOString(),
    approval: row.approval,
    origin: act.origin,
    requester: act.requester,
    ...(act.onBehalfOf && { onBehalfOf: act.onBehalfOf.subject }),
    operation: act.operation,
    key: act.key,
    ...(view.keyVersion > 0 && { keyVersion: view.keyVersion }),
    ...(view.claimSets && { source: runSourceOf(view.claimSets, act.bound) }),
    rule: act.rule,
    notAfter: act.notAfter,
    approvals: view.approvals,
    approvalsNeeded: view.approvalsNeeded,
    ...(missing.length > 0 && { openSeats: formatBranches(missing), stillNeeds: describeBranches(missing) }),
    approvedBy: voters.filter(({ lost }) => lost === '').map(({ approver }) => approver),
    lostVotes: voters.filter(({ lost }) => lost !== '').map(({ approver }) => approver),
    ...(view.state === 'rejected' && { rejectedBy: view.closedBy }),
    ...(repeats && isPending(view.state) && { repeats }),
    claimedReason: act.context?.reason ?? view.why,
    ticket: act.context?.ticket ?? '',
    ...(view.waitsUntil !== undefined && { waitsUntil: view.waitsUntil }),
    groups: quorum.groups,
    isEmergency: quorum.emergency,
    reason: escapeHidden(view.reason),
  };
}
