/**
 * Verifies offline that an audited use was covered by the approval it cites, using only the audit log and the policy
 * that was active at the time. It repeats the broker's checks with the same functions (`coverage.ts`, `tally.ts`).
 *
 * Audit entries do not record the following, so it is not checked: whether an approver was frozen, whether an
 * approver's key was in one of the broker's tokens, what a standing grant's rule allowed, and when a copied entry was
 * written to its original log.
 */

import { quorumForWeakening } from '../../../policy/decide/rule-quorum.ts';
import { contextOf } from '../../../policy/names/request-context.ts';
import type { ApprovalPolicy, ApproverKey, Quorum } from '../../../policy/quorum.ts';
import { decodeInputs, recordedEncryption } from '../../../policy/replay/replay-inputs.ts';
import { stillNeeded } from '../../../policy/rule/describe-quorum.ts';
import { jointQuorum } from '../../../policy/rule/joint-quorum.ts';
import { seatCount } from '../../../policy/rule/seats.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import {
  ActError,
  type ApprovalRequest,
  approvalDocument,
  approvalId,
  approvedContext,
  asApprovalRequest,
  type VoteSignature,
} from '../request/approval-request.ts';
import { findCoverageGap, isWithin, type UseReport } from '../request/coverage.ts';
import { factsWithoutTimestamps } from '../request/facts-for-approvers.ts';
import type { Manifest } from '../request/manifest.ts';
import { signedQuorum } from '../request/terms.ts';
import { bindClaims, boundNames, claimSetsOf } from '../request/verified-claims.ts';
import {
  type CastVote,
  checkApproverEligibility,
  checkApproverKey,
  checkUserPresence,
  isThreshold,
  meetsQuorum,
  type TallyContext,
  tallySeats,
  waitEndOf,
} from '../signatures/tally.ts';
import {
  passkeyOriginOf,
  signatureDigest,
  type VerifiedVote,
  VoteFormatError,
  verifyVote,
} from '../signatures/vote-signature.ts';
import { type CopiedFrom, copiedFrom, OPERATIONS } from './approval-entries.ts';
import { citedBranch, citedPart, seatProblems } from './cited-seats.ts';
import {
  type CitedApproval,
  citedApproval,
  countingPolicy,
  isLegacyRecord,
  signaturesDigest,
} from './used-approval.ts';

export type LoggedValue = Readonly<Record<string, unknown>>;

/** An audit entry whose inclusion proof has been verified. */
export interface ProvenEntry {
  readonly leafIndex: number;
  readonly entry: LoggedValue;
}

export interface UseEvidence {
  readonly use: ProvenEntry;
  /** The audit log's origin: the first line of its checkpoints. */
  readonly origin: string;
  /** The vote entries that the use cites, in the cited order. */
  readonly votes: readonly ProvenEntry[];
  /** The entry that opened the approval. Undefined if the use does not cite one. */
  readonly opened: ProvenEntry | undefined;
  /** The policy under which the votes were counted. Undefined if it is unavailable. */
  readonly policy: HistoricalPolicy | undefined;
  /** The checksum list that the use cites. Undefined if it cites none, or if the list is unavailable. */
  readonly manifest?: Manifest | undefined;
  /** Lets a caller that checks many uses of one approval remember the votes' signatures. */
  readonly verifyVote?: typeof verifyVote;
}

export interface HistoricalPolicy {
  readonly policy: ApprovalPolicy;
  quorumOf(rule: string): Quorum | undefined;
}

export interface CheckedVote {
  readonly leafIndex: number;
  readonly approver: string;
  readonly method: string;
  /** Under `all`, the groups of the seat that the use cites this vote for. */
  readonly seat?: readonly string[] | undefined;
  /** For a passkey, the web origin that its client data claims. */
  readonly page?: string | undefined;
  readonly copiedFrom?: CopiedFrom | undefined;
  /** Why the vote is invalid, as a predicate with the vote as its subject. Undefined if it is valid. */
  readonly problem: string | undefined;
}

export interface CheckedUse {
  readonly votes: readonly CheckedVote[];
  /** Failures of the use as a whole. If there are any, no part of the result can be relied on. */
  readonly problems: readonly string[];
  /** Facts that could not be checked because the evidence lacks them. An unchecked fact does not count as passed. */
  readonly untold: readonly string[];
  /** For a legacy record, the facts that its release did not record. All recorded facts were checked. */
  readonly unrecorded?: readonly string[];
  /** For a checksum list, the name that it gives the signed file. */
  readonly file?: string | undefined;
  /** Set if another broker opened the request. The evidence does not prove that both are in one cluster. */
  readonly askedAt?: string | undefined;
  /** The claims that the approvers signed. */
  readonly bound?: ApprovalRequest['bound'];
}

interface ValidVote {
  readonly vote: CastVote;
  readonly verification: VerifiedVote;
}

interface CheckedVotes {
  readonly votes: readonly CheckedVote[];
  readonly cast: readonly ValidVote[];
  /** The request that the valid votes sign. Undefined if there are none. */
  readonly act: ApprovalRequest | undefined;
}

/** The lists of `CheckedUse`, while the checks add to them. */
interface Findings {
  readonly problems: string[];
  readonly untold: string[];
  /** Undefined unless the use has a legacy record. */
  readonly unrecorded: string[] | undefined;
}

/** From reservation to audit entry: the longest deadline (10 minutes) plus a margin for a hung token. */
const MAX_USE_MS = 15 * 60_000;
/** A retry with the same idempotency key can run again for a day, under the first try's use of the approval. */
const MAX_RETRY_MS = 25 * 3_600_000;
/** A new key's entry lists at most 8 algorithms and 16 tokens, so a list of this length may be truncated. */
const MAX_LISTED = 8;

/** @param evidence for an entry in which `citedApproval` finds an approval */
export async function verifyApprovalUse(evidence: UseEvidence): Promise<CheckedUse> {
  try {
    return await checkUse(evidence);
  } catch (error) {
    // A forger with the log key chooses the type and the encoding of every member.
    if (!(error instanceof TypeError || error instanceof SyntaxError)) throw error;
    return { votes: [], problems: ['its entry, its request or one of its votes is malformed'], untold: [] };
  }
}

async function checkUse(evidence: UseEvidence): Promise<CheckedUse> {
  const recorded = citedApproval(evidence.use.entry) ?? { id: '', votes: [] };
  const cited = { ...recorded, policy: countingPolicy(recorded, evidence.use.entry) };
  const { votes, cast, act } = await checkVotes(evidence, cited);
  const problems = citationProblems(votes, cast, cited);
  const untold: string[] = [];
  const unrecorded = isLegacyRecord(recorded) ? [] : undefined;
  if (cited.signatures === undefined && cited.signatureDigests === undefined) {
    untold.push('which signatures were counted');
  }
  if (act !== undefined) {
    checkCoverage({ act, votes, cast }, evidence, cited, { problems, untold, unrecorded });
  }
  const askedAt = copiedFrom(evidence.opened?.entry, OPERATIONS.copyRequest)?.origin;
  return {
    votes,
    problems,
    untold,
    askedAt,
    ...(act?.bound && { bound: act.bound }),
    ...(unrecorded && { unrecorded }),
  };
}

async function checkVotes(evidence: UseEvidence, cited: CitedApproval): Promise<CheckedVotes> {
  const votes: CheckedVote[] = [];
  const cast: ValidVote[] = [];
  let requested = openedDocument(evidence.opened, cited);
  let act: ApprovalRequest | undefined;
  for (const [i, entry] of evidence.votes.entries()) {
    const checked = await checkVote(entry, cited, i, evidence, requested);
    votes.push(checked.checked);
    if (checked.cast !== undefined) cast.push(checked.cast);
    act ??= checked.act;
    requested ??= act && approvalDocument(act);
  }
  return { votes, cast, act };
}

/** Compares the supplied votes with those that the use's entry cites. */
function citationProblems(
  votes: readonly CheckedVote[],
  cast: readonly ValidVote[],
  cited: CitedApproval,
): string[] {
  const problems: string[] = [];
  if (votes.length === 0) problems.push('it cites no votes');
  if (cited.votes.join() !== votes.map(({ leafIndex }) => leafIndex).join()) {
    problems.push('the votes it cites differ from those supplied');
  }
  problems.push(...duplicateProblems(votes));
  if (cited.signatures === undefined || cast.length < votes.length) return problems;
  if (cited.signatures !== signaturesDigest(cast.map(({ vote }) => vote.signature))) {
    problems.push('the signatures of its votes differ from those that were counted');
  }
  return problems;
}

/** Compares the signed request with the use and with the policy. */
function checkCoverage(
  { act, votes, cast }: CheckedVotes & { readonly act: ApprovalRequest },
  evidence: UseEvidence,
  cited: CitedApproval,
  { problems, untold, unrecorded }: Findings,
): void {
  const { entry } = evidence.use;
  const report = reportOf(evidence, cited, act);
  const difference = findCoverageGap(act, unrecorded ? withoutUnrecorded(report, act, unrecorded) : report);
  if (difference?.finding === 'other') problems.push(`the approval request differs in: ${difference.part}`);
  if (difference?.finding === 'untold') untold.push(`${difference.part} of the use`);
  problems.push(...timeProblems(act, cited, entry));
  problems.push(...waitProblems(act, cast, cited));
  problems.push(...openProblems(act, evidence));
  problems.push(...seatProblems(act, cited, votes, evidence.policy?.policy));
  // Every release records the policy of a key use, so a key use without one gets no legacy exemption.
  const isAsLogged = cited.policy !== undefined || entry['kind'] !== 'key-use';
  if (unrecorded === undefined || !isAsLogged || evidence.policy !== undefined) {
    tally(act, cast, evidence, cited, problems, untold);
    return;
  }
  unrecorded.push(
    cited.policy === undefined
      ? 'the policy that enrolled the approvers and set the quorum'
      : 'the enrolled approvers and the quorum, which need the text of the policy that the entry names',
  );
}

/** Fills a legacy record's missing fields from the request, and lists them in `unrecorded`. */
function withoutUnrecorded(report: UseReport, act: ApprovalRequest, unrecorded: string[]): UseReport {
  const { content } = act;
  unrecorded.push("the request's own entry", "the digest of the rule's authority");
  if (report.rule === undefined) unrecorded.push('the rule');
  const filled = { ...report, rule: report.rule ?? act.rule, authority: act.authority };
  // The entry of a raw signature has the digest of its input, which `findCoverageGap` compares with the act.
  if (content.kind === 'any' || (act.operation === 'sign' && report.content.input === undefined))
    return filled;
  if (act.operation !== 'sign') unrecorded.push('the digest of the content shown to the approvers');
  return { ...filled, content: { ...report.content, shownSha256: content.sha256 } };
}

/** Returns undefined unless the entry holds a request with the cited ID. `openProblems` reports any other entry. */
function openedDocument(opened: ProvenEntry | undefined, { id }: CitedApproval): string | undefined {
  try {
    const document = approvalDocument(asApprovalRequest(asObject(opened?.entry['detail'])['act']));
    return approvalId(document) === id ? document : undefined;
  } catch (error) {
    if (error instanceof ActError) return undefined;
    throw error;
  }
}

/** Checks that an entry is a validly signed vote for the cited approval and precedes the use. */
async function checkVote(
  { leafIndex, entry }: ProvenEntry,
  cited: CitedApproval,
  at: number,
  { use, verifyVote: verify = verifyVote }: UseEvidence,
  requested: string | undefined,
): Promise<{
  readonly checked: CheckedVote;
  readonly cast?: ValidVote;
  readonly act?: ApprovalRequest;
}> {
  const detail = asObject(entry['detail']);
  const signature = detail['signature'] as VoteSignature;
  const key = detail['key'] as ApproverKey;
  const page = passkeyOriginOf(signature);
  const about = {
    leafIndex,
    copiedFrom: copiedFrom(entry, OPERATIONS.copyVote),
    approver: String(detail['approver'] ?? ''),
    method: String(asObject(detail['signature'])['method'] ?? ''),
    ...(page === undefined ? {} : { page: page.origin }),
  };
  const bad = (problem: string) => ({ checked: { ...about, problem } });
  if (!isAllowedEntry(entry, OPERATIONS.approve, about.copiedFrom)) return bad('is not an approving vote');
  let act: ApprovalRequest;
  try {
    act = asApprovalRequest(detail['act']);
  } catch (error) {
    if (error instanceof ActError) return bad(`has an invalid approval request: it ${error.message}`);
    throw error;
  }
  const document = approvalDocument(act);
  const problem =
    documentProblem(document, cited, requested) ?? timingProblem({ leafIndex, entry }, act, use);
  if (problem !== undefined) return bad(problem);
  const digest = cited.signatureDigests?.[at];
  if (digest !== undefined && digest !== signatureDigest(signature))
    return bad('has a different signature from the one that was counted');
  try {
    const party = page === undefined ? undefined : { id: page.hostname, origins: [page.origin] };
    const verification = await verify(signature, key, document, party);
    if (verification === undefined) return bad('does not verify');
    const vote = { approver: about.approver, key, signature, leafIndex };
    const seat = citedPart(act, cited, at)?.groups;
    return { checked: { ...about, seat, problem: undefined }, cast: { vote, verification }, act };
  } catch (error) {
    if (error instanceof VoteFormatError) return bad(`has a signature that ${error.message}`);
    throw error;
  }
}

/**
 * An ID has only 128 bits, and whoever opens requests chooses their nonces, so they can find two requests with one ID.
 * @param requested the whole document that every vote must sign, once it is known
 */
function documentProblem(
  document: string,
  { id }: CitedApproval,
  requested: string | undefined,
): string | undefined {
  if (approvalId(document) !== id) return 'is for a different approval request';
  if (requested === undefined || document === requested) return undefined;
  return 'is for a different approval request with the same ID';
}

function timingProblem(
  { leafIndex, entry }: ProvenEntry,
  act: ApprovalRequest,
  use: ProvenEntry,
): string | undefined {
  if (leafIndex >= use.leafIndex) return 'was given after the use';
  if (copiedFrom(entry, OPERATIONS.copyVote) !== undefined) return undefined;
  const given = timeOf(entry);
  if (given !== undefined && isWithin(act, given, 0)) return undefined;
  return "was given outside the approval request's validity period";
}

function duplicateProblems(votes: readonly CheckedVote[]): string[] {
  const seen = new Set<string | number>();
  const problems: string[] = [];
  for (const { leafIndex, approver } of votes) {
    if (seen.has(leafIndex)) problems.push(`it cites entry ${leafIndex} twice`);
    else if (seen.has(approver)) problems.push(`it counts \`${approver}\` twice`);
    seen.add(leafIndex).add(approver);
  }
  return problems;
}

function reportOf(
  { use, origin, opened, manifest }: UseEvidence,
  cited: CitedApproval,
  act: ApprovalRequest,
): UseReport {
  const { entry } = use;
  const detail = asObject(entry['detail']);
  const common = {
    approval: cited.id,
    origin: copiedFrom(opened?.entry, OPERATIONS.copyRequest)?.origin ?? origin,
    requester: asString(entry['subject']),
    onBehalfOf: asObject(asObject(entry['attested'])['onBehalfOf']),
    context: approvedContext(contextOf(entry['callerContext']), recordedEncryption(entry['inputs'])),
    bound: act.bound && bindClaims(boundNames(act.bound), claimSetsOf(entry['attested'])).bound,
    operation: asString(entry['operation']),
    key: asString(entry['key']) ?? '',
    version: 0,
    algorithm: '',
    rule: cited.rule,
    authority: cited.authority,
    number: cited.use,
    // Older entries lack the reservation time. Fall back to the entry's own time, which is later.
    at: cited.at ?? timeOf(entry),
    uncertaintyMs: cited.doubt ?? 0,
  };
  const shownSha256 = mergeReported(cited.content, manifest?.content.sha256);
  switch (entry['kind']) {
    case 'key-use': {
      const decisionInputs = decodeInputs(entry['inputs'])?.decisionInputs;
      const { version, typed } = decisionInputs ?? {};
      return {
        ...common,
        version,
        algorithm: asString(entry['algorithm']) ?? '',
        rule: mergeReported(asString(entry['rule']), cited.rule),
        content: {
          shownSha256,
          lines: manifest?.linesOf(asObject(entry['input']) as unknown as DigestedContent),
          // In typed signing the input is the built object, which differs from the content that approvers saw.
          ...(act.operation === 'sign' ? { input: entry['input'] as DigestedContent | undefined } : {}),
          ...(typed === undefined
            ? {}
            : { typed: { type: typed.type, facts: factsWithoutTimestamps(typed.type, typed.facts) } }),
        },
      };
    }
    case 'policy': {
      const { before, after, by } = detail;
      return {
        ...common,
        requester: asString(by),
        operation: `policy.${common.operation}`,
        content: { shownSha256, typed: { type: 'policy', members: { before, after } } },
      };
    }
    default:
      return {
        ...common,
        content: { shownSha256, typed: typedChange(common.operation, common.key, detail) },
      };
  }
}

function typedChange(operation: string | undefined, key: string, detail: LoggedValue) {
  if (operation === 'Admin.AcceptGap') {
    const { origin = '', since = '', until = '' } = detail;
    return { type: 'audit-gap', members: { origin, since, until } };
  }
  if (/^Admin\.(Add|Remove)ClusterMember$/.test(operation ?? '')) {
    return { type: 'membership', members: membershipMembers(detail) };
  }
  return { type: 'key', members: keyMembers(key, detail) };
}

function membershipMembers({ member = '', publicKey = '', replaces }: LoggedValue): LoggedValue {
  return { member, publicKey, ...(replaces !== undefined && { replaces }) };
}

/** Returns the fields of a new key's entry that are complete. The entry truncates long lists and names. */
function keyMembers(key: string, detail: LoggedValue): LoggedValue {
  const names = ['algorithms', 'tokens', 'token', 'source', 'verify'] as const;
  const whole = names.filter((name) => isUntruncated(detail[name]));
  return { key, ...Object.fromEntries(whole.map((name) => [name, detail[name]])) };
}

function isUntruncated(value: unknown): boolean {
  if (Array.isArray(value)) return value.length < MAX_LISTED && value.every(isUntruncated);
  return typeof value === 'string' && !value.endsWith('…');
}

/** Merges two reports of one value. A conflict yields the empty string, which matches no request. */
function mergeReported(one: string | undefined, other: string | undefined): string | undefined {
  return one === undefined || other === undefined || one === other ? (one ?? other) : '';
}

/** Detects backdating and postdating: compares the entry's time with the validity period and the time of use. */
function timeProblems(
  { notBefore, notAfter }: ApprovalRequest,
  { at, doubt = 0 }: CitedApproval,
  entry: LoggedValue,
): string[] {
  const entered = timeOf(entry);
  if (entered === undefined) return ['its entry has no timestamp'];
  const maxDelayMs = entry['request'] === undefined ? MAX_USE_MS : MAX_RETRY_MS;
  const problems: string[] = [];
  if (entered + doubt < Date.parse(notBefore) || entered - doubt >= Date.parse(notAfter) + maxDelayMs) {
    problems.push("its entry was written outside the approval request's validity period");
  }
  if (at !== undefined && Math.abs(entered - at) > maxDelayMs + doubt) {
    problems.push("its entry's timestamp does not match the recorded time of use");
  }
  return problems;
}

/** Both times are the broker's, so this check rests on the log key. */
function waitProblems(
  { waitSeconds, notBefore }: ApprovalRequest,
  cast: readonly { readonly vote: CastVote }[],
  { at }: CitedApproval,
): string[] {
  if (waitSeconds === undefined) return [];
  const waitMs = waitSeconds * 1000;
  const endsAt = Math.max(Date.parse(notBefore) + waitMs, ...cast.map(({ vote }) => waitEndOf(vote, waitMs)));
  if (at !== undefined && at >= endsAt) return [];
  return ['it came before the end of the waiting period'];
}

function openProblems(act: ApprovalRequest, { opened, votes, use }: UseEvidence): string[] {
  if (opened === undefined) return [];
  const { leafIndex, entry } = opened;
  const detail = asObject(entry['detail']);
  if (!isAllowedEntry(entry, OPERATIONS.open, copiedFrom(entry, OPERATIONS.copyRequest)))
    return ['the entry it cites as the request is not an approval request'];
  const isOfAct = isSameAct(detail['act'], act) && entry['subject'] === act.requester;
  if (!isOfAct) return ['the entry it cites as the request is for a different approval request'];
  return [...votes, use].every((later) => later.leafIndex > leafIndex)
    ? []
    : ['the request was logged after a vote or after the use'];
}

function isAllowedEntry(
  { kind, operation, decision }: LoggedValue,
  what: string,
  copy?: CopiedFrom,
): boolean {
  return kind === 'approval' && decision === 'allow' && (operation === what || copy !== undefined);
}

function isSameAct(value: unknown, act: ApprovalRequest): boolean {
  try {
    return canonicalize(value) === approvalDocument(act);
  } catch (error) {
    if (error instanceof TypeError) return false;
    throw error;
  }
}

/** Repeats the broker's tally under the policy that was active at the time of use. */
function tally(
  act: ApprovalRequest,
  cast: readonly ValidVote[],
  { use, opened, policy }: UseEvidence,
  cited: CitedApproval,
  problems: string[],
  untold: string[],
): void {
  if (policy === undefined) {
    untold.push('who was enrolled then');
    const needed = requiredApprovals(act, cited, opened);
    if (typeof needed !== 'number') untold.push('the required number of approvals');
    else if (!(needed >= 1) || cast.length < needed)
      problems.push(`${cast.length} of ${needed} approvals received`);
    return;
  }
  if (cited.policy !== policy.policy.hash) problems.push('its votes were counted under a different policy');
  if (use.entry['kind'] === 'key-use' && use.entry['policy'] !== cited.policy)
    problems.push('its votes were counted under a different policy from the one that decided the request');
  const quorum = quorumOfUse(act.rule, use.entry, policy);
  if (quorum === undefined) {
    problems.push(`rule \`${act.rule}\` required no approval in the policy at the time`);
    return;
  }
  problems.push(...quorumProblems(act, quorum, cited), ...signedQuorumProblems(act, quorum));
  const context: TallyContext = {
    policy: policy.policy,
    isFrozen: () => false,
    isBrokerHeldKey: () => false,
  };
  const who = { ...act, claimSets: claimSetsOf(use.entry['attested']) };
  for (const { vote, verification } of cast) {
    const rejectionReason =
      checkApproverEligibility(vote.approver, quorum, who, context) ??
      checkApproverKey(vote.approver, vote.key, quorum, context) ??
      checkUserPresence(vote, verification, quorum);
    if (rejectionReason !== undefined)
      problems.push(`under the policy at the time, \`${vote.approver}\` ${rejectionReason}`);
  }
  const counting = cast.map(({ vote }) => vote);
  if (!meetsQuorum(counting, quorum, policy.policy)) {
    const { approvals, needed, openBranches } = tallySeats(counting, quorum, policy.policy);
    problems.push(`${approvals} of ${needed} approvals received${stillNeeded(openBranches)}`);
  }
}

/** The approval must also meet the quorum of a rule that the use was joined with, or that a change weakened. */
function quorumOfUse(
  rule: string,
  entry: LoggedValue,
  policy: NonNullable<UseEvidence['policy']>,
): Quorum | undefined {
  const { weakened } = asObject(entry['detail']);
  if (entry['kind'] === 'policy' && Array.isArray(weakened)) {
    const quorums = [rule, ...weakened].flatMap((id) => policy.quorumOf(String(id)) ?? []);
    return quorumForWeakening(quorums.map((quorum) => ({ quorum })));
  }
  const own = policy.quorumOf(rule);
  const joined = [asObject(entry['inputs'])['joined'] ?? []].flat().filter((id) => id !== rule);
  const [other] = joined.flatMap((id) => policy.quorumOf(String(id)) ?? []);
  return own && other ? jointQuorum(own, other) : own;
}

function requiredApprovals(
  act: ApprovalRequest,
  cited: CitedApproval,
  opened: ProvenEntry | undefined,
): unknown {
  if (isThreshold(act)) return asObject(opened?.entry['detail'])['approvals'];
  return seatCount(citedBranch(act, cited));
}

function quorumProblems(
  { uses, notBefore, notAfter, content, bound }: ApprovalRequest,
  quorum: Quorum,
  cited: CitedApproval,
): string[] {
  const problems: string[] = [];
  if (uses !== (content.kind === 'manifest' ? content.files : quorum.uses))
    problems.push('the rule at the time allowed a different number of uses');
  // Both timestamps are truncated to whole seconds.
  if (Date.parse(notAfter) - Date.parse(notBefore) > quorum.withinMs + 1000)
    problems.push('the rule at the time allowed a shorter validity period');
  if (quorum.covers !== coversOf(content))
    problems.push('the rule at the time did not accept this kind of approval request');
  if (content.kind === 'not-shown' && !quorum.blind)
    problems.push('the rule at the time did not allow blind approval');
  if (boundNames(bound).join(' ') !== (quorum.bind ?? []).join(' '))
    problems.push('the rule at the time bound different claims');
  if (quorum.emergency !== cited.emergency)
    problems.push('the rule at the time had a different emergency setting');
  return problems;
}

function signedQuorumProblems({ all, any, waitSeconds }: ApprovalRequest, quorum: Quorum): string[] {
  const problems: string[] = [];
  const signed = signedQuorum(quorum) ?? {};
  if (waitSeconds !== signed.waitSeconds) {
    problems.push('the rule at the time had a different waiting period');
  }
  if (canonicalize([all ?? [], any ?? []]) !== canonicalize([signed.all ?? [], signed.any ?? []])) {
    problems.push('the rule at the time required approvals of different groups');
  }
  return problems;
}

function asObject(value: unknown): LoggedValue {
  return typeof value === 'object' && value !== null ? (value as LoggedValue) : {};
}

function asString(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined;
}

function timeOf(entry: LoggedValue): number | undefined {
  const at = Date.parse(asString(entry['time']) ?? '');
  return Number.isNaN(at) ? undefined : at;
}

/** Returns the `covers` setting under which a request has this content. */
function coversOf({ kind }: ApprovalRequest['content']): Quorum['covers'] {
  if (kind === 'any') return 'rule';
  if (kind === 'manifest') return 'manifest';
  return 'act';
}
