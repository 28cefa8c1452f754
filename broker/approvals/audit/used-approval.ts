/**
 * What the entry of a use says of the approval that it used: enough to check again, from the log and the policy of then,
 * that people had agreed to it. Writing it and reading it stand side by side. Pure.
 */

import { createHash } from 'node:crypto';
import type { EntryDraft, EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { VoteSignature } from '../request/act.ts';
import type { CastVote } from '../signatures/tally.ts';
import { signatureDigest } from '../signatures/vote-signature.ts';

/** `approval` of the `inputs` of a key use, and of the `detail` of a new key or policy. */
export interface UsedApproval {
  readonly id: string;
  /** Number of the use, from 1; no two uses that ran have the same. */
  readonly use: number;
  /** Leaf index of the entry that opened it. */
  readonly opened: number;
  /** Leaf indices of the votes that counted, and one digest of their signatures (`signaturesDigest`). */
  readonly votes: readonly number[];
  readonly signatures: string;
  readonly emergency: boolean;
  /** When it was taken by the broker's clock, milliseconds of the Unix epoch, and how far that may have been wrong. */
  readonly at: number;
  readonly doubt: number;
  /** Hash of the policy by which the votes counted. */
  readonly policy: string;
  /** As the broker found them for the request; an act says the same. */
  readonly rule: string;
  readonly authority: string;
  /** SHA-256, base64url, of what approvers are shown of the request; absent: a standing grant shows nothing of it. */
  readonly content?: string | undefined;
}

/** As it stands in an entry, of whatever version: what is not there, or is not of its type, is undefined. */
export type CitedApproval = { readonly [Name in keyof UsedApproval]?: UsedApproval[Name] | undefined } & {
  readonly id: string;
  readonly votes: readonly number[];
  /** Of entries that have a digest for each signature. */
  readonly signatureDigests?: readonly string[] | undefined;
};

/** `inputs` of an entry have 4 KiB: charges take at most 1,536 of them and guards 1,024 (`charges.ts`, `guard-entries.ts`). */
const MAX_RECORD_BYTES = 1472;

/** @throws Failure POLICY_DENIED when there are more votes than an entry has room for: such a use could not be told of */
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
  if (Buffer.byteLength(JSON.stringify(record)) > MAX_RECORD_BYTES)
    throw new Failure(
      'POLICY_DENIED',
      'the rule asks for more approvals than an entry of the log has room for: ask for fewer',
    );
  return record;
}

/** SHA-256, base64url, of all of them in their order. */
export function signaturesDigest(signatures: readonly VoteSignature[]): string {
  return createHash('sha256').update(signatures.map(signatureDigest).join('.')).digest('base64url');
}

/** The approval that this entry says it used; undefined: none. */
export function citedApproval(entry: {
  readonly inputs?: EntryDraft['inputs'];
  readonly detail?: EntryDraft['detail'];
}): CitedApproval | undefined {
  const cited: unknown = entry.inputs?.['approval'] ?? entry.detail?.['approval'];
  if (typeof cited !== 'object' || cited === null) return undefined;
  const { id, votes, signatures, ...rest } = cited as Readonly<Record<string, unknown>>;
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
    ...(typeof signatures === 'string' ? { signatures } : {}),
    ...(isList(signatures, (one) => typeof one === 'string') ? { signatureDigests: signatures } : {}),
    use: number('use'),
    opened: number('opened'),
    emergency: rest['emergency'] === true,
    at: number('at'),
    doubt: number('doubt') ?? 0,
    policy: text('policy'),
    rule: text('rule'),
    authority: text('authority'),
    content: text('content'),
  };
}

/**
 * True for the first record format, which has only the id, the use's number, the votes and a digest of each signature.
 * A current record with a member left out is not in that format.
 */
export function isLegacyRecord(cited: CitedApproval): boolean {
  const { votes, signatureDigests, opened, at, policy, rule, authority, content } = cited;
  return (
    signatureDigests?.length === votes.length &&
    [opened, at, policy, rule, authority, content].every((member) => member === undefined)
  );
}

/** Hash of the policy that counted the votes. A legacy record names none, but a key use names the policy that decided it. */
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
