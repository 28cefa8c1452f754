/** One use of a key, as it grows from step to step: what is asked for, what is permitted, what a token did. */

import type { OperationContext } from '../../hsm-adapters/adapter.ts';
import type { Algorithm } from '../../hsm-adapters/algorithms.ts';
import type { Circumstances, Decision } from '../../policy/decision.ts';
import type { Operation } from '../../policy/operations.ts';
import type { Attempt, DigestedContent, EntryValue } from '../audit/entry/entry.ts';
import type { Failure } from '../common/errors/failure.ts';
import type { Caller } from '../identity/caller.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';
import type { Binding } from '../keys/token-keys.ts';
import type { Consumed } from './enforcement/consumed.ts';
import type { GuardedToken } from './guarded-token.ts';
import type { Call } from './idempotency/call.ts';

/** Of a use whose result was released: its entry is durable. */
export interface Done {
  readonly version: number;
  readonly leafIndex: number;
}

/** What a request is about, as it says itself. */
export interface Intent {
  readonly operation: Operation;
  /** How entries name it, where that is not the operation that policy is asked about. */
  readonly recordedAs?: string | undefined;
  readonly request: { readonly key: string; readonly algorithm: string; readonly version?: number };
  readonly content: Circumstances['content'];
  /** Of the content. */
  readonly bytes: number;
  readonly typed?: Circumstances['typed'];
  /** Milliseconds of the Unix epoch at which the result expires, where the broker builds it. */
  readonly expiresAt?: number | undefined;
  /** Whether what is to be built is still what the policy in force makes of the request. */
  readonly stands?: (() => boolean) | undefined;
}

/** What every step of one request needs. */
export interface Use extends Pick<Intent, 'operation' | 'recordedAs' | 'stands' | 'expiresAt'> {
  readonly caller: Caller;
  readonly call: Call;
  readonly key: string;
  readonly algorithm: string;
  readonly circumstances: Circumstances;
  /** Of `re-encrypt`, where it is at the version that seals: the one that has opened. */
  readonly opened?: KeyVersion;
}

export interface Permitted extends Use {
  readonly decision: Decision;
  /** Undefined for random bytes, which use no key. */
  readonly version: KeyVersion | undefined;
  /** Serials of the tokens that will do, where the key is another on each; undefined: any of the key's. */
  readonly only?: ReadonlySet<string> | undefined;
}

export interface KeyPermitted extends Permitted {
  readonly version: KeyVersion;
  readonly jose: Algorithm;
}

/** What the entry of a permitted use tells, whatever became of it. */
export interface Work {
  readonly permitted: Permitted;
  readonly consumed: Consumed;
  readonly attempts: readonly Attempt[];
  readonly input: DigestedContent | undefined;
}

/** An operation that a token did; its entry is not written yet. */
export interface Performed<T> extends Work {
  readonly value: T;
}

/** What the token is asked in one attempt. */
export type Run<T> = (
  token: GuardedToken,
  bound: Pick<Binding, 'object' | 'permitted'>,
  context: OperationContext,
) => Promise<T>;

/** A request that is not served: what its entry says, and what its caller is told. */
export class Refused extends Error {
  readonly use: Use;
  readonly failure: Failure;
  readonly decision: Decision | undefined;
  /** For the entry alone: what a replay under another policy has to know. */
  readonly notes: { readonly [name: string]: EntryValue };
  /** For operators alone: what the caller is not told. Empty: nothing. */
  readonly unsaid: string;
  constructor(
    use: Use,
    failure: Failure,
    decision?: Decision,
    notes: { readonly [name: string]: EntryValue } = {},
    unsaid = '',
  ) {
    super(failure.message);
    this.notes = notes;
    this.unsaid = unsaid;
    this.use = use;
    this.failure = failure;
    this.decision = decision;
  }
}

/** Hears of a refusal: a request ends with the first; who asks what would become of one hears of all. */
export type Objecting = (refused: Refused) => void;

/** Nothing is limited, guarded, observed or to be approved, and no window closes. */
export function isPlain({ alternatives, observed }: Decision): boolean {
  return alternatives === undefined && observed === undefined;
}
