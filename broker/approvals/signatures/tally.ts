/** Determines which votes count, as a pure function of the approval request, the votes and the active policy. */

import type { ApprovalPolicy, Approver, ApproverKey, Branch, Quorum, Seats } from '../../../policy/quorum.ts';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import {
  branchesOf,
  type GroupDirectory,
  isMember,
  nearestBranch,
  openSeats,
  seatCount,
  seatsMet,
  sortedBranches,
} from '../../../policy/rule/seats.ts';
import type { OpeningFacts } from '../../state/tables/approval-rows.ts';
import type { RequesterChain, VoteSignature } from '../request/approval-request.ts';
import { type ClaimSet, checkOwnRun } from '../request/verified-claims.ts';
import type { VerifiedVote } from './vote-signature.ts';

/**
 * A signature as the broker stores and audits it. Under a waiting period, the broker adds the time from which the vote
 * counts, in Unix milliseconds. Whatever compares or copies the signature thus covers that time too.
 */
export type DatedSignature = VoteSignature & { readonly countsFrom?: number };

export interface CastVote {
  readonly approver: string;
  readonly signature: DatedSignature;
  /** The signing key, as it was enrolled at the time of the vote. */
  readonly key: ApproverKey;
  readonly leafIndex: number;
  /** Origin of the audit log that holds the entry. Defaults to the request's origin. */
  readonly origin?: string | undefined;
}

/** Returns a key that is unique among an approval's votes. Leaf indexes alone can collide across logs. */
export function voteKeyOf({ origin = '', leafIndex }: Pick<CastVote, 'origin' | 'leafIndex'>): string {
  return `${origin} ${leafIndex}`;
}

/** Also tells two approvers' votes apart if a reverted log gave both the same leaf index. */
export function voteIdentityOf(vote: CastVote): string {
  return `${voteKeyOf(vote)} ${vote.approver}`;
}

/** `claimSets` has the claims of the request that opened the approval and, at a use, of the request that uses it. */
export type Requesters = RequesterChain & { readonly claimSets?: readonly ClaimSet[] };

export type IsFrozen = (approver: Pick<Approver, 'id' | 'spiffeId'>) => boolean;

export interface TallyContext {
  readonly policy: ApprovalPolicy;
  /** Matches by approver id, SPIFFE ID or trust domain, so that approvers without a SPIFFE ID can also be frozen. */
  readonly isFrozen: IsFrozen;
  /** True if the key is in a token that the broker can log in to. The broker could forge votes with such a key. */
  readonly isBrokerHeldKey: (key: ApproverKey) => boolean;
  /** True if lastmile.yaml has this issuer. Absent where the configuration is unknown, as in an audit. */
  readonly hasIssuer?: ((name: string) => boolean) | undefined;
}

/** Under `any`, the first three members describe the branch that lacks the fewest votes. */
interface SeatTally {
  /** The number of votes, or under `all` and `any` of filled seats. A vote without a seat stays in reserve. */
  readonly approvals: number;
  readonly needed: number;
  /** Empty for a plain threshold, and once the quorum is met. */
  readonly openSeats: readonly Seats[];
  /** Like `openSeats`, for every branch. */
  readonly openBranches: readonly Branch[];
}

export interface QuorumProgress extends SeatTally {
  readonly counting: readonly CastVote[];
  /** Those of `counting` whose waiting period, if any, is over. */
  readonly usable: readonly CastVote[];
  /** True if no further vote is needed. */
  readonly hasVotes: boolean;
  /** True if any waiting period is over too. */
  readonly isMet: boolean;
  /** Set during the waiting period: its start in Unix milliseconds, and its expected end in RFC 3339. */
  readonly wait?: { readonly since: number; readonly until: string } | undefined;
  /** True if votes are lacking, and their waiting period could no longer end in time. */
  readonly isTooLate: boolean;
}

/** Returns when a vote's waiting period is due to end. That of an undated vote never does. */
export function waitEndOf(
  { signature: { countsFrom } }: Pick<CastVote, 'signature'>,
  waitMs: number,
): number {
  return typeof countsFrom === 'number' ? countsFrom + waitMs : Number.POSITIVE_INFINITY;
}

export function requestersOf(
  { act, facts }: { readonly act: RequesterChain; readonly facts: OpeningFacts | undefined },
  user: readonly ClaimSet[] = [],
): Requesters {
  return { ...act, claimSets: [...(facts?.claimSets ?? []), ...user] };
}

/** Returns the reason why this approver may not vote on the request, or undefined if they may. */
export function checkApproverEligibility(
  id: string,
  quorum: Pick<Quorum, 'groups'>,
  { requester, onBehalfOf, claimSets }: Requesters,
  { policy, isFrozen, hasIssuer }: TallyContext,
): string | undefined {
  const approver = policy.approvers.get(id);
  if (approver === undefined) return 'is not an enrolled approver';
  if (!quorum.groups.some((group) => policy.groupMembers(group).has(id)))
    return "is not in any of the rule's groups";
  if (isFrozen(approver)) return 'is frozen';
  if (policy.isOwnRequest(id, requester)) return 'is the requester';
  const ownRun = checkOwnRun(approver, claimSets, hasIssuer);
  if (ownRun !== undefined) return ownRun;
  if (onBehalfOf === undefined) return undefined;
  if (policy.isOwnRequest(id, onBehalfOf.subject)) return 'is the subject of the request';
  // A prior actor's name need not be a SPIFFE ID. Other names cannot match an approver.
  const priors = onBehalfOf.priorActors.filter((name) => spiffeIdOrUndefined(name) !== undefined);
  if (priors.some((name) => policy.isOwnRequest(id, name))) return 'is a prior actor of the request';
  return undefined;
}

/** Returns the reason why votes signed with this key do not count, or undefined if they do. */
export function checkApproverKey(
  id: string,
  key: ApproverKey,
  quorum: Pick<Quorum, 'methods' | 'each'>,
  { policy, isBrokerHeldKey: isBrokersOwn }: TallyContext,
): string | undefined {
  if (!acceptsMethod(quorum, id, key.method, policy)) {
    return `signs with the method ${key.method}, which the rule does not allow`;
  }
  if (!isEnrolled(id, key, policy)) return 'signs with a key that is not enrolled';
  if (isBrokersOwn(key)) return 'signs with a key in a token that the broker can log in to';
  return undefined;
}

/** Under `each`, one of the quorums in which the approver votes must accept the method. */
export function acceptsMethod(
  { methods, each }: Pick<Quorum, 'methods' | 'each'>,
  id: string,
  method: ApproverKey['method'],
  groups: GroupDirectory,
): boolean {
  if (each === undefined) return methods.includes(method);
  return each.some((one) => isMember(id, one, groups) && one.methods.includes(method));
}

/** Returns a rejection reason if the signature lacks the user presence or verification that the rule requires. */
export function checkUserPresence(
  vote: Pick<CastVote, 'signature'>,
  { presence }: VerifiedVote,
  quorum: Pick<Quorum, 'withoutPresence'>,
): string | undefined {
  if (quorum.withoutPresence || presence === undefined) return undefined;
  if (!presence.userPresent) return 'signs without user presence at the authenticator';
  if (vote.signature.method === 'webauthn' && !presence.userVerified)
    return 'signs with a passkey that did not verify its user';
  return undefined;
}

/** Returns one vote per approver, oldest first. `verified` must check a vote against this exact request. */
export function countingVotes(
  votes: readonly CastVote[],
  quorum: Quorum,
  who: Requesters,
  context: TallyContext,
  verified: (vote: CastVote) => VerifiedVote | undefined,
): readonly CastVote[] {
  const people = new Map<string, CastVote>();
  for (const vote of votes) {
    if (people.has(vote.approver)) continue;
    const verification = verified(vote);
    if (verification === undefined) continue;
    if (checkUserPresence(vote, verification, quorum) !== undefined) continue;
    if (checkApproverEligibility(vote.approver, quorum, who, context) !== undefined) continue;
    if (checkApproverKey(vote.approver, vote.key, quorum, context) !== undefined) continue;
    people.set(vote.approver, vote);
  }
  return [...people.values()];
}

/** Ignores the waiting period. A quorum below one is never met, and the policy loader also rejects such a rule. */
export function meetsQuorum(counting: readonly CastVote[], quorum: Quorum, groups: GroupDirectory): boolean {
  if (!Number.isSafeInteger(quorum.approvals)) return false;
  if (quorum.approvals < 1) return false;
  if (quorum.each) {
    return quorum.each.every((one) => meetsQuorum(votesIn(one, counting, groups), one, groups));
  }
  if (isThreshold(quorum)) return counting.length >= quorum.approvals;
  return seatsMet(quorum, approversOf(counting), groups);
}

/** Returns the votes that count in one quorum of `each`. */
function votesIn(quorum: Quorum, counting: readonly CastVote[], groups: GroupDirectory): CastVote[] {
  return counting.filter(
    ({ approver, key }) => isMember(approver, quorum, groups) && quorum.methods.includes(key.method),
  );
}

/** Returns how far `counting` is from the quorum, for display. */
export function tallySeats(counting: readonly CastVote[], quorum: Quorum, groups: GroupDirectory): SeatTally {
  if (quorum.each) {
    return sumOf(quorum.each.map((one) => seatTally(votesIn(one, counting, groups), one, groups)));
  }
  if (isThreshold(quorum)) {
    return { approvals: counting.length, needed: quorum.approvals, openSeats: [], openBranches: [] };
  }
  return seatTally(counting, quorum, groups);
}

function sumOf(tallies: readonly SeatTally[]): SeatTally {
  const open = tallies.flatMap((one) => one.openSeats);
  return {
    approvals: tallies.reduce((sum, { approvals }) => sum + approvals, 0),
    needed: tallies.reduce((sum, { needed }) => sum + needed, 0),
    openSeats: open,
    openBranches: open.length === 0 ? [] : [open],
  };
}

function seatTally(counting: readonly CastVote[], quorum: Quorum, groups: GroupDirectory): SeatTally {
  const people = approversOf(counting);
  const branches = branchesOf(quorum);
  const { index, branch, seated } = nearestBranch(branches, people, groups);
  const needed = seatCount(branch);
  const openBranches = seated.size === needed ? [] : branches.map((one) => openSeats(one, people, groups));
  return { approvals: seated.size, needed, openSeats: openBranches[index] ?? [], openBranches };
}

/**
 * Selects the earliest votes that meet the quorum, because an audit entry may not have space for all of them. `branch`
 * is an index into the approval request's `any`, and `seats` has the index of each vote's part in that branch or in `all`.
 */
export function votesToCite(
  counting: readonly CastVote[],
  quorum: Quorum,
  groups: GroupDirectory,
): { readonly counting: readonly CastVote[]; readonly seats?: readonly number[]; readonly branch?: number } {
  if (quorum.each) {
    const cited = quorum.each.flatMap(
      (one) => votesToCite(votesIn(one, counting, groups), one, groups).counting,
    );
    return { counting: counting.filter((vote) => cited.includes(vote)) };
  }
  if (isThreshold(quorum)) return { counting: counting.slice(0, quorum.approvals) };
  const { index, seated } = nearestBranch(sortedBranches(branchesOf(quorum)), approversOf(counting), groups);
  return {
    counting: counting.filter(({ approver }) => seated.has(approver)),
    seats: counting.flatMap(({ approver }) => seated.get(approver) ?? []),
    ...(quorum.any && { branch: index }),
  };
}

/** True if any voter can fill any seat of a quorum or an approval request. */
export function isThreshold({ all, any }: Pick<Quorum, 'all' | 'any'>): boolean {
  return all === undefined && any === undefined;
}

function approversOf(votes: readonly CastVote[]): string[] {
  return votes.map(({ approver }) => approver);
}

export function isEnrolled(id: string, key: ApproverKey, policy: ApprovalPolicy): boolean {
  return policy.approvers.get(id)?.keys.some((enrolled) => isSameKey(enrolled, key)) === true;
}

export function isSameKey(a: ApproverKey, b: ApproverKey): boolean {
  if (a.method !== b.method || a.publicKey !== b.publicKey) return false;
  return a.method !== 'webauthn' || b.method !== 'webauthn' || a.credentialId === b.credentialId;
}
