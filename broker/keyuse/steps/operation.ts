/** The description that a file in `operations/` gives to `useKey`, and the components that it may use. */

import type { DigestedContent, EntryDraft } from '../../audit/entry/entry.ts';
import type { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { Call } from '../idempotency/call.ts';
import type { CompletedUse, Intent, KeyPermitted, MacWork, Permitted, TokenWork, Use } from '../use.ts';
import type { StepParts } from './parts.ts';
import type { RecordAccess } from './record-access.ts';

/** Offers no token, enforcer or audit log, so an operation reaches those only through `useKey`. */
export interface OperationParts
  extends Pick<
    StepParts,
    'policy' | 'callerValidator' | 'catalog' | 'consumers' | 'keyPools' | 'clock' | 'onWrongNetwork'
  > {
  /** Returns the longest message that any of the version's tokens accepts. */
  messageLimit(version: KeyVersion): number;
  useKey<V, R>(caller: Caller, call: Call, operation: KeyOperation<V, R>): Promise<R & CompletedUse>;
  useKey(caller: Caller, call: Call, operation: TokenVerification): Promise<Verdict & CompletedUse>;
  useKey(caller: Caller, call: Call, operation: PublicVerification): Promise<Verdict>;
  useKey<R>(caller: Caller, call: Call, operation: RecordOperation<R>): Promise<R>;
  useKey(caller: Caller, call: Call, operation: UnbuiltRequest): Promise<never>;
}

export type AnyKeyOperation = KeyOperation<unknown, object, Permitted>;
export type AnyOperation =
  AnyKeyOperation | TokenVerification | PublicVerification | RecordOperation<unknown> | UnbuiltRequest;

export interface OperationRequest {
  readonly intent: Intent;
  /** Returns why the request is invalid, if it is. */
  readonly problem?: () => string | undefined;
}

/** A token returns a `Value`, from which the caller gets a `Result`. Random bytes have no key version. */
export interface KeyOperation<Value, Result, P = KeyPermitted> extends OperationRequest {
  /** The version that a ciphertext selects. By default, it is that of the request or of its earlier try. */
  readonly version?: number;
  /** Adds the operation's own restrictions to the permitted version. @throws Refused */
  restrict?(permitted: KeyPermitted, use: Use): KeyPermitted;
  /** Returns the operation as of an earlier try's time, if its content has a date. */
  rebuildAt?(at: number): Promise<KeyOperation<Value, Result, P> | undefined>;
  /** Returns the token calls. @throws Refused */
  plan(permitted: P, use: Use): TokenWork<Value>;
  /** `permitted` has the decision that was enforced, which is a later one if the policy changed during a wait. */
  outcome(value: Value, permitted: P): Outcome<Result>;
}

/** The result of a successful use, and its description in the audit entry. */
export interface Outcome<Result> {
  readonly result: Result;
  readonly output?: DigestedContent | undefined;
  readonly detail?: EntryDraft['detail'];
  /** Stores the data that must be durable before the release. A failure withholds the result. */
  readonly store?: () => Promise<Failure | undefined>;
}

/** The MAC of the input under one key version after another is compared with `mac`. */
export interface TokenVerification extends OperationRequest {
  readonly mac: Uint8Array;
  readonly compute: (permitted: KeyPermitted) => MacWork;
}

/** Compares a request to verify a signature with one key version. */
export interface SignatureFit {
  /** @throws Refused with REQUEST_INVALID if the version's algorithm cannot take the content or the format */
  readonly assertFits: (permitted: KeyPermitted) => void;
  /** True if the signature is as long as those of the version. */
  readonly hasSizeOf: (version: KeyPermitted['version']) => boolean;
}

/** The broker checks the input with one version's public key after another. Only refusals are audited. */
export interface PublicVerification extends OperationRequest, SignatureFit {
  readonly isValid: (permitted: KeyPermitted) => Promise<boolean>;
}

export interface Verdict {
  readonly valid: boolean;
  /** The version that matched, or else the first one that was tried. */
  readonly version: number;
  /** True if nothing matched, and the caller could still name a version that might. */
  readonly versionsUntried: boolean;
}

/** Reads or changes the broker's records of keys, and uses no key material. */
interface RecordOperation<Result> extends OperationRequest {
  readonly answer: (use: Use, access: RecordAccess) => Result | Promise<Result>;
}

/** A typed request whose content could not be built, and which is therefore refused. */
interface UnbuiltRequest extends OperationRequest {
  readonly failure: Failure;
}

export type { RecordAccess };
