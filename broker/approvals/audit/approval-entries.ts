/** Builds the audit entries that make requests and votes take effect and let auditors verify them. */

import type { ApproverKey } from '../../../policy/quorum.ts';
import type { EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { BOUNDS } from '../../audit/entry/entry-format.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { OpeningFacts } from '../../state/tables/approval-rows.ts';
import type { ApprovalRequest, VoteSignature } from '../request/approval-request.ts';
import { factsDigest } from '../request/opening-facts.ts';
import { type CastVote, isThreshold } from '../signatures/tally.ts';

/** The caller, as authenticated by its connection. */
export interface Actor {
  /** Empty for an approver who signed in to the web console and has no SPIFFE ID. */
  readonly spiffeId: string;
  /** SHA-256 of the leaf certificate, in hex. Absent for a web console session. */
  readonly credential?: string | undefined;
  readonly credentialKey?: EntryDraft['credentialKey'];
  readonly authorities?: EntryDraft['authorities'];
  readonly attested?: EntryDraft['attested'];
  readonly peer?: string | undefined;
}

export const OPERATIONS = {
  open: 'Approvals.Open',
  approve: 'Approvals.Approve',
  copyRequest: 'Approvals.CopyRequest',
  copyVote: 'Approvals.CopyVote',
  loseVote: 'Approvals.LoseVote',
  reject: 'Approvals.Reject',
  withdraw: 'Approvals.Withdraw',
  accept: 'Approvals.AcceptState',
} as const;

/** The `detail` of an audit entry of kind `approval`, except for AcceptState. */
export interface ApprovalDetail {
  readonly approval: string;
  readonly act?: unknown;
  readonly facts?: OpeningFacts | string;
  readonly number?: number;
  readonly approver?: string;
  /** SPIFFE ID of the caller that submitted the vote or rejection. */
  readonly by?: string;
  readonly key?: { readonly [name: string]: EntryValue };
  readonly signature?: { readonly [name: string]: EntryValue };
  readonly why?: string;
}

/** Bytes reserved in a request's `detail` for the id, the member names and the source of a copy. */
const FRAME_BYTES = 1024;

export function openDraft(
  id: string,
  act: ApprovalRequest,
  quorum: { approvals: number; groups: readonly string[]; methods: readonly string[]; emergency: boolean },
  facts?: OpeningFacts,
): EntryDraft {
  const fits = Buffer.byteLength(JSON.stringify([act, quorum, facts])) + FRAME_BYTES <= BOUNDS.detail;
  return {
    ...common(act, act.requester, OPERATIONS.open),
    detail: {
      approval: id,
      act: entryAct(act),
      // Under `all` or `any` there is no threshold, so that a verifier that knows only thresholds rejects the use.
      ...(isThreshold(act) && { approvals: quorum.approvals }),
      groups: quorum.groups,
      methods: quorum.methods,
      emergency: quorum.emergency,
      ...(facts && { facts: fits ? facts : factsDigest(facts) }),
    },
  };
}

export function voteDraft(
  id: string,
  act: ApprovalRequest,
  actor: Actor,
  vote: {
    readonly number: number;
    readonly approver: string;
    readonly key: ApproverKey;
    readonly signature: VoteSignature;
  },
): EntryDraft {
  return {
    ...common(act, subjectOf(actor, vote.approver), OPERATIONS.approve),
    credential: actor.credential,
    credentialKey: actor.credentialKey,
    authorities: actor.authorities,
    attested: actor.attested,
    peer: actor.peer,
    detail: {
      approval: id,
      act: entryAct(act),
      number: vote.number,
      approver: vote.approver,
      ...submittedBy(actor),
      key: { ...vote.key },
      signature: { ...vote.signature },
    },
  };
}

/** Copies a request from entry `leaf` of the originating broker's audit log, so that local uses can cite it. */
export function requestCopyDraft(
  id: string,
  act: ApprovalRequest,
  quorum: Parameters<typeof openDraft>[2],
  leaf: number,
  facts?: OpeningFacts,
): EntryDraft {
  const first = openDraft(id, act, quorum, facts);
  const detail = { ...first.detail, from: { origin: act.origin, leaf } };
  return { ...first, operation: OPERATIONS.copyRequest, detail };
}

/** Copies a vote from another entry. Only the original records the submitter and its address. */
export function voteCopyDraft(id: string, act: ApprovalRequest, vote: CastVote): EntryDraft {
  const { approver, key, signature, origin = act.origin, leafIndex: leaf } = vote;
  return {
    ...common(act, `approver/${approver}`, OPERATIONS.copyVote),
    detail: {
      approval: id,
      act: entryAct(act),
      approver,
      key: { ...key },
      signature: { ...signature },
      from: { origin, leaf },
    },
  };
}

export interface CopiedFrom {
  readonly origin: string;
  readonly leafIndex: number;
}

/** Returns undefined unless `entry` is a copy of the given kind. `entry` is untrusted. */
export function copiedFrom(
  entry: Readonly<Record<string, unknown>> | undefined,
  operation: typeof OPERATIONS.copyRequest | typeof OPERATIONS.copyVote,
): CopiedFrom | undefined {
  if (entry?.['operation'] !== operation) return undefined;
  const { origin, leaf } = Object(Object(entry['detail']).from) as Readonly<Record<string, unknown>>;
  return typeof origin === 'string' && typeof leaf === 'number' ? { origin, leafIndex: leaf } : undefined;
}

/** `policy` is the hash of the active policy. `left` counts the remaining and required votes. */
export function lostVoteDraft(
  id: string,
  act: ApprovalRequest,
  { approver, leafIndex, origin }: Pick<CastVote, 'approver' | 'leafIndex' | 'origin'>,
  policy: string,
  {
    why = 'it did not count',
    ...left
  }: { readonly why: string | undefined; readonly approvals: number; readonly needed: number },
): EntryDraft {
  return {
    ...common(act, `approver/${approver}`, OPERATIONS.loseVote),
    policy,
    detail: {
      approval: id,
      approver,
      vote: leafIndex,
      ...(origin === undefined ? {} : { origin }),
      why,
      ...left,
    },
  };
}

export function closeDraft(
  operation: typeof OPERATIONS.reject | typeof OPERATIONS.withdraw,
  id: string,
  act: ApprovalRequest,
  actor: Actor,
  approver: string | undefined,
  why: string,
): EntryDraft {
  return {
    ...common(act, subjectOf(actor, approver), operation),
    credential: actor.credential,
    credentialKey: actor.credentialKey,
    authorities: actor.authorities,
    attested: actor.attested,
    peer: actor.peer,
    detail: { approval: id, approver, ...(approver === undefined ? {} : submittedBy(actor)), why },
  };
}

export function acceptDraft(actor: Actor, why: string, problem: string, voided: number): EntryDraft {
  return {
    kind: 'approval',
    subject: actor.spiffeId,
    credential: actor.credential,
    credentialKey: actor.credentialKey,
    authorities: actor.authorities,
    attested: actor.attested,
    peer: actor.peer,
    operation: OPERATIONS.accept,
    decision: 'allow',
    performed: 'yes',
    detail: { why, problem, voided },
  };
}

/** Records a refused vote or rejection. `id` is the caller's input and may not name an approval. */
export function refusalDraft(
  operation: typeof OPERATIONS.approve | typeof OPERATIONS.reject,
  id: string,
  voter: Actor & { readonly approver: string },
  { reason, message }: Failure,
): EntryDraft {
  return {
    kind: 'approval',
    subject: subjectOf(voter, voter.approver),
    credential: voter.credential,
    credentialKey: voter.credentialKey,
    authorities: voter.authorities,
    attested: voter.attested,
    peer: voter.peer,
    operation,
    decision: 'deny',
    reason,
    performed: 'no',
    detail: {
      approval: id.slice(0, 64),
      approver: voter.approver,
      ...submittedBy(voter),
      why: message,
    },
  };
}

/** An approver is one audit subject however they vote, so one chain holds everything done in their name. */
function subjectOf({ spiffeId }: Actor, approver: string | undefined): string {
  return approver === undefined ? spiffeId : `approver/${approver}`;
}

function submittedBy({ spiffeId }: Actor): { readonly by?: string } {
  return spiffeId === '' ? {} : { by: spiffeId };
}

function common(act: ApprovalRequest, subject: string, operation: string): EntryDraft {
  return {
    kind: 'approval',
    subject,
    operation,
    decision: 'allow',
    performed: 'yes',
    rule: act.rule,
    ...(act.key === '' ? {} : { key: act.key }),
  };
}

/** Embeds the request as an object instead of a string, so that the canonical entry contains the canonical document. */
function entryAct(act: ApprovalRequest): { readonly [name: string]: EntryValue } {
  return { ...act, content: { ...act.content } };
}
