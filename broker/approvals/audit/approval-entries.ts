/** Approvals as entries of the log: what makes them count, and what anybody can check again. */

import type { ApproverKey } from '../../../policy/quorum.ts';
import type { EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Act, VoteSignature } from '../request/act.ts';
import type { CastVote } from '../signatures/tally.ts';

/** Who did something, as the connection says. */
export interface Actor {
  /** Empty for who signed in to the pages and has none. */
  readonly spiffeId: string;
  /** SHA-256 of the leaf certificate, hex; absent for who signed in to the pages. */
  readonly credential?: string | undefined;
  readonly authorities?: EntryDraft['authorities'];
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

/** `detail` of an entry of the kind `approval`, but for AcceptState. */
export interface ApprovalDetail {
  readonly approval: string;
  readonly act?: unknown;
  /** Of a vote. */
  readonly number?: number;
  readonly approver?: string;
  /** SPIFFE ID of who brought the vote or the rejection. */
  readonly by?: string;
  readonly key?: { readonly [name: string]: EntryValue };
  readonly signature?: { readonly [name: string]: EntryValue };
  readonly why?: string;
}

export function openDraft(
  id: string,
  act: Act,
  quorum: { approvals: number; groups: readonly string[]; methods: readonly string[]; emergency: boolean },
): EntryDraft {
  return {
    ...common(act, act.requester, OPERATIONS.open),
    detail: {
      approval: id,
      act: entryAct(act),
      approvals: quorum.approvals,
      groups: quorum.groups,
      methods: quorum.methods,
      emergency: quorum.emergency,
    },
  };
}

export function voteDraft(
  id: string,
  act: Act,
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
    authorities: actor.authorities,
    peer: actor.peer,
    detail: {
      approval: id,
      act: entryAct(act),
      number: vote.number,
      approver: vote.approver,
      ...broughtBy(actor),
      key: { ...vote.key },
      signature: { ...vote.signature },
    },
  };
}

/** The request that the broker which the act names has in entry `leaf`, for uses in this log to cite. */
export function requestCopyDraft(
  id: string,
  act: Act,
  quorum: Parameters<typeof openDraft>[2],
  leaf: number,
): EntryDraft {
  const first = openDraft(id, act, quorum);
  const detail = { ...first.detail, from: { origin: act.origin, leaf } };
  return { ...first, operation: OPERATIONS.copyRequest, detail };
}

/** Likewise a vote. Who brought it, and from where, is in the first entry alone. */
export function voteCopyDraft(id: string, act: Act, vote: CastVote): EntryDraft {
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

/** Where a copy says that the first entry is. */
export interface CopiedFrom {
  readonly origin: string;
  readonly leafIndex: number;
}

/** Undefined: the entry, as anybody may have written it, is no copy of this kind. */
export function copiedFrom(
  entry: Readonly<Record<string, unknown>> | undefined,
  operation: typeof OPERATIONS.copyRequest | typeof OPERATIONS.copyVote,
): CopiedFrom | undefined {
  if (entry?.['operation'] !== operation) return undefined;
  const { origin, leaf } = Object(Object(entry['detail']).from) as Readonly<Record<string, unknown>>;
  return typeof origin === 'string' && typeof leaf === 'number' ? { origin, leafIndex: leaf } : undefined;
}

/** The key of a vote is not in `policy` (its hash). `left`: how many votes count without it, and how many it takes. */
export function lostVoteDraft(
  id: string,
  act: Act,
  { approver, leafIndex, origin }: Pick<CastVote, 'approver' | 'leafIndex' | 'origin'>,
  policy: string,
  left: { readonly approvals: number; readonly needed: number },
): EntryDraft {
  return {
    ...common(act, `approver/${approver}`, OPERATIONS.loseVote),
    policy,
    detail: {
      approval: id,
      approver,
      vote: leafIndex,
      ...(origin === undefined ? {} : { origin }),
      why: 'its key is not enrolled any more',
      ...left,
    },
  };
}

export function closeDraft(
  operation: typeof OPERATIONS.reject | typeof OPERATIONS.withdraw,
  id: string,
  act: Act,
  actor: Actor,
  approver: string | undefined,
  why: string,
): EntryDraft {
  return {
    ...common(act, subjectOf(actor, approver), operation),
    credential: actor.credential,
    authorities: actor.authorities,
    peer: actor.peer,
    detail: { approval: id, approver, ...(approver === undefined ? {} : broughtBy(actor)), why },
  };
}

/** That an operator has looked into it and goes on without what was open. */
export function acceptDraft(actor: Actor, why: string, problem: string, voided: number): EntryDraft {
  return {
    kind: 'approval',
    subject: actor.spiffeId,
    credential: actor.credential,
    authorities: actor.authorities,
    peer: actor.peer,
    operation: OPERATIONS.accept,
    decision: 'allow',
    performed: 'yes',
    detail: { why, problem, voided },
  };
}

/** Of a vote that was not taken. `id` is as it was sent: there may be no such approval. */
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
    authorities: voter.authorities,
    peer: voter.peer,
    operation,
    decision: 'deny',
    reason,
    performed: 'no',
    detail: {
      approval: id.slice(0, 64),
      approver: voter.approver,
      ...broughtBy(voter),
      why: message,
    },
  };
}

/**
 * An approver is one subject, whether by a passkey on the pages, on the command line, or handed in by somebody else: one
 * chain of entries has all that was done in that name.
 */
function subjectOf({ spiffeId }: Actor, approver: string | undefined): string {
  return approver === undefined ? spiffeId : `approver/${approver}`;
}

/** Whose connection brought it; absent for who signed in to the pages. */
function broughtBy({ spiffeId }: Actor): { readonly by?: string } {
  return spiffeId === '' ? {} : { by: spiffeId };
}

function common(act: Act, subject: string, operation: string): EntryDraft {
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

/** As a value, not as text: the canonical form of the entry holds the canonical document. */
function entryAct(act: Act): { readonly [name: string]: EntryValue } {
  return { ...act, content: { ...act.content } };
}
