/** The types that describe a key use at each stage of the request path in steps/use-key.ts. */

import type { EncryptResult, OperationContext } from '../../hsm-adapters/adapter.ts';
import type { Algorithm } from '../../hsm-adapters/algorithms.ts';
import type { Decision, DecisionInputs } from '../../policy/decision.ts';
import type { Operation } from '../../policy/operations.ts';
import type { Attempt, DigestedContent, EntryValue } from '../audit/entry/entry.ts';
import type { Failure } from '../common/errors/failure.ts';
import type { Caller } from '../identity/caller.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';
import type { Binding } from '../keys/token-keys.ts';
import type { ContentForApprovers } from './content-for-approvers.ts';
import type { Guess } from './enforcement/guess-counter.ts';
import type { UseReservation } from './enforcement/reservation.ts';
import type { GuardedToken } from './guarded-token.ts';
import type { Call } from './idempotency/call.ts';

/** A completed use, whose audit entry is durable. */
export interface CompletedUse {
  readonly version: number;
  readonly leafIndex: number;
}

export interface Intent extends Pick<DecisionInputs, 'encryption' | 'isRawMigration' | 'addsContext'> {
  readonly operation: Operation;
  /** The operation name for the audit entry, if it differs from the operation that the policy evaluates. */
  readonly recordedAs?: string | undefined;
  readonly request: { readonly key: string; readonly algorithm: string; readonly version?: number };
  readonly content: DecisionInputs['content'];
  readonly bytes: number;
  readonly digest?: string | undefined;
  readonly typed?: DecisionInputs['typed'];
  /** For typed signing, when the result expires, in Unix milliseconds. */
  readonly expiresAt?: number | undefined;
  /** True if the current policy would still build or accept the same content, for the use's key and algorithm. */
  readonly isContentCurrent?: ((permitted: Permitted) => boolean) | undefined;
  /** True if the broker built the content to certify the version's own public key, which a prepared version may sign. */
  readonly isSelfCertification?: boolean | undefined;
  /** True for a re-encryption whose result wraps the same data key as its input. */
  readonly keepsDataKey?: boolean | undefined;
}

export interface Use
  extends Pick<
    Intent,
    'operation' | 'recordedAs' | 'isContentCurrent' | 'expiresAt' | 'isSelfCertification' | 'keepsDataKey'
  > {
  /** The time that expiring content was built for, in Unix milliseconds. A retry keeps that of its first try. */
  readonly datedAt?: number | undefined;
  readonly caller: Caller;
  readonly call: Call;
  readonly key: string;
  readonly algorithm: string;
  readonly decisionInputs: DecisionInputs;
  /** During the encrypting half of `re-encrypt`, the version that decrypted the input. */
  readonly opened?: KeyVersion;
}

export interface Permitted extends Use {
  readonly decision: Decision;
  /** Undefined for random bytes, which use no key. */
  readonly version: KeyVersion | undefined;
  /** The serials of the eligible tokens, if the version has a different key on each. Undefined allows any. */
  readonly only?: ReadonlySet<string> | undefined;
  /** For a decryption, the attempts charged to `maxDecryptions` so far. */
  readonly guesses?: readonly Guess[] | undefined;
  /** Set if the use creates a guess-limited record. */
  readonly maxDecryptions?: number | undefined;
  /** Once a MAC verification has gone on to another version, the version of each attempt before this try. */
  readonly triedBefore?: readonly number[] | undefined;
}

/** The part of a permitted use that does not depend on a rule. */
export type VersionedUse = Omit<Permitted, 'decision'>;

export interface KeyPermitted extends Permitted {
  readonly version: KeyVersion;
  readonly jose: Algorithm;
}

export interface Reserved<P = Permitted> {
  readonly permitted: P;
  readonly reservation: UseReservation;
}

/** The data for a permitted use's audit entry, whether it succeeds or fails. */
export interface ReservedUse extends Reserved {
  readonly attempts: readonly Attempt[];
  readonly input: DigestedContent | undefined;
}

/** Runs an operation's token calls for one attempt. */
export type TokenOperation<T> = (
  token: GuardedToken,
  bound: Pick<Binding, 'object' | 'permitted'>,
  context: OperationContext,
) => Promise<T>;

/** What an operation asks of a token. */
export interface TokenWork<T> {
  /** Describes the content for the audit entry, unless it is built per token and passed to `GuardedToken.reserve`. */
  readonly input: DigestedContent | undefined;
  readonly run: TokenOperation<T>;
  /** Returns what is wrong with a result. The result is then withheld, and its token is quarantined. */
  readonly check?: (value: T, tokenSerial: string) => string | undefined | Promise<string | undefined>;
  /** Returns the AES ciphertext in a result. The steps decrypt it before the release, on a peer if they can. */
  readonly newCiphertext?: ((value: T) => NewCiphertext | undefined) | undefined;
  /** Returns the content for approvers, if there is any to show. */
  readonly shown?: () => ContentForApprovers;
  /** Set if no token accepts the input. The use then fails before it spends a budget or an approval. */
  readonly rejection?: Failure | undefined;
  /** What the operation adds to the use, for the audit entry. */
  readonly recorded?: Pick<Permitted, 'guesses' | 'maxDecryptions' | 'opened'> | undefined;
  /** Called once a failure is audited. Returns the error for the caller. */
  readonly onFailure?: (failure: Failure) => unknown;
  /** Another version that the use is likely to need after this work. */
  readonly laterVersion?: KeyVersion | undefined;
  /** Plans the encrypting half of a re-encryption, under the same reservation and audit entry. @throws Refused */
  readonly secondHalf?: (value: T) => { readonly permitted: KeyPermitted; readonly work: TokenWork<T> };
}

/** An AES-GCM ciphertext that no token has decrypted yet. */
export interface NewCiphertext extends EncryptResult {
  readonly version: KeyVersion;
  readonly plaintext: Uint8Array;
  readonly associatedData: Uint8Array;
}

/** Computes a MAC once. Only another computation can check it, so the steps decide where else to run it. */
export interface MacWork extends TokenWork<Uint8Array> {
  /** Returns the digest of the message, to reserve. */
  readonly contentSha256: () => Uint8Array;
}

/** A refusal that has not been audited yet. Carries the data for the audit entry and the error for the caller. */
export class Refused extends Error {
  readonly use: Use;
  readonly failure: Failure;
  readonly decision: Decision | undefined;
  /** Extra `inputs` for the audit entry, needed to replay the decision under another policy. */
  readonly notes: { readonly [name: string]: EntryValue };
  /** An explanation for operators that is withheld from the caller. May be empty. */
  readonly operatorDetail: string;
  constructor(
    use: Use,
    failure: Failure,
    decision?: Decision,
    notes: { readonly [name: string]: EntryValue } = {},
    operatorDetail = '',
  ) {
    super(failure.message);
    this.notes = notes;
    this.operatorDetail = operatorDetail;
    this.use = use;
    this.failure = failure;
    this.decision = decision;
  }
}

/** Receives a refusal. A real request throws the first one; a dry run collects them all. */
export type RefusalHandler = (refused: Refused) => void;

export function throwRefusal(refused: Refused): never {
  throw refused;
}

/** True if the decision involves no limits, guards, approvals, time windows or dry-run rules. */
export function needsNoEnforcement({ alternatives, observed }: Decision): boolean {
  return alternatives === undefined && observed === undefined;
}
