/**
 * Writes and parses the approval record in a use's audit entry. The record holds enough to verify the approval again
 * from the audit log and the policy that was active at the time.
 */

import { createHash } from 'node:crypto';
import type { EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { VoteSignature } from '../request/approval-request.ts';
import type { CastVote } from '../signatures/tally.ts';
import { signatureDigest } from '../signatures/vote-signature.ts';

/** The `approval` member of a key use's `inputs`, or of the `detail` of a new key or policy. */
export interface UsedApproval {
  readonly id: string;
  /** The use number, from 1. Unique among the uses that ran. */
  readonly use: number;
  /** Leaf index of the entry that opened the approval. */
  readonly opened: number;
  /** Leaf indexes of the counted votes, and one digest over their signatures (`signaturesDigest`). */
  readonly votes: readonly number[];
  readonly signatures: string;
  /** Under `any`, the index of the request's branch that the votes meet. */
  readonly branch?: number;
  /** For each vote, the index of the part of that branch, or of `all`, in which it fills a seat. Absent without either. */
  readonly seats?: readonly number[];
  readonly emergency: boolean;
  /** When the use was reserved, in Unix milliseconds, and the clock uncertainty at that time. */
  readonly at: number;
  readonly doubt: number;
  /** Hash of the policy under which the votes were counted. */
  readonly policy: string;
  /** The rule and authority digest that the broker computed for the request. They must match the approval request. */
  readonly rule: string;
  readonly authority: string;
  /** SHA-256 (base64url) of the content shown to approvers. Absent for a standing grant, which shows no content. */
  readonly content?: string | undefined;
  /** For a checksum list, its digest in the audit evidence (hex). `use` is then the file's line number. */
  readonly manifest?: string | undefined;
}

/** The record as parsed from an entry of any release. Missing or mistyped members are undefined. */
export type CitedApproval = { readonly [Name in keyof UsedApproval]?: UsedApproval[Name] | undefined } & {
  readonly id: string;
  readonly votes: readonly number[];
  /** Set for legacy records, which have one digest per signature. */
  readonly signatureDigests?: readonly string[] | undefined;
};

/** `inputs` hold 4 KiB. Charges take up to 1,536 bytes (`charges.ts`) and guards 1,024 (`guard-entries.ts`). */
const MAX_RECORD_BYTES = 1472;

/** @throws Failure POLICY_DENIED if the votes do not fit in an audit entry, because the use could not be audited */
export function useRecord(
  use: Omit<UsedApproval, 'votes' | 'signatures'>,
  votes: readonly CastVote[],
): EntryValue {
  const { doubt, content, ...rest } = use;
  const record: EntryValue = {
    ...rest,
    ...(doubt === 0 ? {} : { doubt: Math.ceil(doubt) }),
    ...(content === undefined ? {} : { content }),
    at: Math.floor(use.at),
    votes: votes.map(({ leafIndex }) => leafIndex),
    signatures: signaturesDigest(votes.map(({ signature }) => signature)),
  };
  if (Buffer.byteLength(JSON.stringify(record)) > MAX_RECORD_BYTES) {
    throw new Failure(
      'POLICY_DENIED',
      'the rule requires more approvals than fit in an audit entry: require fewer',
      { because: 'approval-terms' },
    );
  }
  return record;
}

/** Returns the SHA-256 (base64url) over the signatures' digests, in order. */
export function signaturesDigest(signatures: readonly VoteSignature[]): string {
  return createHash('sha256').update(signatures.map(signatureDigest).join('.')).digest('base64url');
}

export function citedApproval(entry: {
  readonly inputs?: EntryDraft['inputs'];
  readonly detail?: EntryDraft['detail'];
}): CitedApproval | undefined {
  const cited: unknown = entry.inputs?.['approval'] ?? entry.detail?.['approval'];
  if (typeof cited !== 'object' || cited === null) return undefined;
  const { id, votes, seats, signatures, ...rest } = cited as Readonly<Record<string, unknown>>;
  if (typeof id !== 'string') return undefined;
  const number = (name: string): number | undefined => {
    const value = rest[name];
    return Number.isSafeInteger(value) ? (value as number) : undefined;
  };
  const text = (name: string): string | undefined => {
    const value = rest[name];
    return typeof value === 'string' ? value : undefined;
  };
  return {
    id,
    votes: isList(votes, (leaf): leaf is number => Number.isSafeInteger(leaf)) ? votes : [],
    ...(isList(seats, (part): part is number => Number.isSafeInteger(part)) && { seats }),
    ...(typeof signatures === 'string' ? { signatures } : {}),
    ...(isList(signatures, (one) => typeof one === 'string') ? { signatureDigests: signatures } : {}),
    branch: number('branch'),
    use: number('use'),
    opened: number('opened'),
    emergency: rest['emergency'] === true,
    at: number('at'),
    doubt: number('doubt') ?? 0,
    policy: text('policy'),
    rule: text('rule'),
    authority: text('authority'),
    content: text('content'),
    manifest: text('manifest'),
  };
}

/** Matches only the first format (id, use, votes, signature digests), not an incomplete current record. */
export function isLegacyRecord(cited: CitedApproval): boolean {
  const { votes, signatureDigests, opened, at, policy, rule, authority, content } = cited;
  return (
    signatureDigests?.length === votes.length &&
    [opened, at, policy, rule, authority, content].every((member) => member === undefined)
  );
}

/** Hash of the policy that counted the votes. For a legacy record, it is the policy that decided the key use. */
export function countingPolicy(
  cited: CitedApproval,
  entry: Readonly<Record<string, unknown>>,
): string | undefined {
  const { kind, policy } = entry;
  return isLegacyRecord(cited) && kind === 'key-use' && typeof policy === 'string' ? policy : cited.policy;
}

function isList<T>(value: unknown, isOne: (item: unknown) => item is T): value is readonly T[] {
  return Array.isArray(value) && value.every(isOne);
}
