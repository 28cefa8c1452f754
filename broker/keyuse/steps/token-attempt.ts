/** Runs one operation on one token, checks its result and records the attempt. */

import { AdapterError, type OperationContext, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { type Algorithm, isRsaEncryption } from '../../../hsm-adapters/algorithms.ts';
import type { Attempt, DigestedContent } from '../../audit/entry/entry.ts';
import { isRetryableAdapterError, toFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyOperation } from '../../keys/key-self-test.ts';
import type { Binding } from '../../keys/token-keys.ts';
import { tokensAcceptingMessage } from '../../keys/tokens/placement.ts';
import type { SpareRequest } from '../../keys/tokens/token-pool.ts';
import type { UseReservation } from '../enforcement/reservation.ts';
import { GuardedToken } from '../guarded-token.ts';
import type { Call } from '../idempotency/call.ts';
import { isDecrypting } from '../key-checks.ts';
import { type Permitted, Refused, type TokenWork } from '../use.ts';
import { describeAttempt } from '../use-entry.ts';
import type { StepParts } from './parts.ts';

/** The use for which attempts are made. They add to its `attempts`, and set `input` if they build the content. */
export interface AttemptedUse {
  /** Whose turn it takes in the queue for a token. */
  readonly subject: string;
  readonly permitted: Pick<Permitted, 'operation' | 'opened' | 'version' | 'only'> & { jose?: Algorithm };
  readonly reservation?: UseReservation;
  attempts: readonly Attempt[];
  input: DigestedContent | undefined;
  /** True if its caller can send it to another member instead. */
  readonly mayBeReferred: boolean;
  /** Returns the deadline and cancellation of an attempt that starts now. */
  nextCall(): Call;
  /** Narrows the serials of the tokens that may be chosen. @throws Failure */
  eligibleTokens(only: Permitted['only']): Permitted['only'];
  /** Runs in the same turn of the event loop as each send. @throws Failure or PolicyChanged */
  recheck(hasUsedKey: boolean): void;
  /** True if the use may go to one more token although none has reported an error. Absent means false. */
  allowsExtraSend?(): boolean;
  /** Audits the failure, and returns the error for the caller. */
  failed(failure: Failure): Promise<Failure>;
}

/** A token's result that has passed its check. */
export interface Answer<T> {
  readonly kind: 'succeeded';
  readonly value: T;
  readonly token: TokenAdapter;
}

export type AttemptOutcome<T> =
  | Answer<T>
  /** The use may not go on, on any token. */
  | { readonly kind: 'stopped'; readonly failure: Failure }
  | PolicyChanged
  /** The token was not called, because only the tokens with these serials accept a message of this length. */
  | { readonly kind: 'needs-other-token'; readonly serials: ReadonlySet<string> }
  | TokenFault;

/** The token failed or gave a wrong result. If no attempt follows, `report` returns the error for the caller. */
export interface TokenFault {
  readonly kind: 'token-fault';
  readonly token: TokenAdapter;
  readonly mayFailOver: boolean;
  /** True if the device has judged the ciphertext invalid, and has shown no fault. */
  readonly isRejection: boolean;
  /** If set, only the tokens with these serials may get the failover. */
  readonly retryOn?: readonly string[];
  readonly report: () => Failure;
}

/** Ends an attempt before the key is used: a new policy allows the use too, but may have other costs. */
export class PolicyChanged extends Error {
  readonly kind = 'policy-changed';
  readonly reserveAgain: () => Promise<Failure | undefined>;
  constructor(reserveAgain: PolicyChanged['reserveAgain']) {
    super('the policy changed');
    this.reserveAgain = reserveAgain;
  }
}

/**
 * - `turn`: waits for a token in the workload's turn. Only this kind appears in the request's trace.
 * - `second`: starts beside a stalled attempt.
 * - `check`: confirms an answer. The use has reserved its content and begun, so a new policy charges nothing more.
 */
type Role = 'turn' | 'second' | 'check';

/** The call under which the decryption of a new ciphertext is routed, timed and diagnosed. */
type CiphertextCheck = 'encrypt' | 'decrypt';

/** The audited reason of an attempt that the use stopped waiting for. */
const SUPERSEDED = 'SUPERSEDED';

export class TokenAttempt<T> {
  readonly call: Call;
  /** Undefined for random bytes. */
  readonly operation: KeyOperation | undefined;
  /** An attempt at the same work, which this one supersedes if it succeeds first. */
  rival: TokenAttempt<T> | undefined;
  readonly #parts: StepParts;
  readonly #use: AttemptedUse;
  readonly #work: TokenWork<T>;
  readonly #only: Permitted['only'];
  readonly #checksAs: CiphertextCheck | undefined;
  /** What the use asks of a token. It differs from `operation` only for a peer's check of a ciphertext. */
  readonly #requested: KeyOperation | undefined;
  #role: Role = 'turn';
  #trace: Call['trace'];
  /** The slot on the token, while this attempt holds it. */
  #binding: Binding | undefined;
  #guarded: GuardedToken | undefined;
  /** Set once the operation runs. */
  #token: TokenAdapter | undefined;
  #started = 0;
  #hasAnswer = false;
  #isRecorded = false;
  #isAbandoned = false;

  constructor(
    parts: StepParts,
    use: AttemptedUse,
    work: TokenWork<T>,
    only: Permitted['only'],
    checksAs?: CiphertextCheck,
  ) {
    this.#checksAs = checksAs;
    this.#parts = parts;
    this.#use = use;
    this.#work = work;
    this.#only = only;
    this.call = use.nextCall();
    this.#trace = this.call.trace;
    const requested = keyOperationOf(use.permitted, work.input?.bytes);
    this.#requested = requested;
    this.call.onTokenWork?.(requested);
    this.operation = requested && checksAs ? { ...requested, call: checksAs } : requested;
  }

  /** The token that has been called, until it gives a result. After an error, its diagnosis waits for the token too. */
  get awaitedToken(): TokenAdapter | undefined {
    return this.#guarded?.hasSent === true && !this.#hasAnswer ? this.#token : undefined;
  }

  get isAbandoned(): boolean {
    return this.#isAbandoned;
  }

  /** Random bytes that are drawn for a key operation do not count. */
  get #mayHaveRun(): boolean {
    if (this.operation === undefined) return this.#guarded?.hasSent === true;
    return this.#guarded?.hasUsedKey === true;
  }

  /** Returns a new attempt at the same work. */
  another(): TokenAttempt<T> {
    return new TokenAttempt(this.#parts, this.#use, this.#work, this.#only, this.#checksAs);
  }

  /** Waits for a slot on a token, if possible not on `avoided`, runs the operation and checks its result. */
  make(avoided: TokenAdapter | undefined): Promise<AttemptOutcome<T>> {
    return this.#make(undefined, avoided);
  }

  /** Like `make`, on a slot that is already reserved. */
  makeOn(slot: Binding, role: Exclude<Role, 'turn'>): Promise<AttemptOutcome<T>> {
    this.#role = role;
    this.#trace = undefined;
    return this.#make(slot, undefined);
  }

  /** Reserves a free session on another token that this use may go to, if there is one. */
  spareSlot(
    beside: TokenAdapter,
    need: 'any' | 'peer',
    accepts?: SpareRequest['accepts'],
  ): Binding | undefined {
    const { subject, permitted } = this.#use;
    let only: Permitted['only'];
    try {
      only = this.#use.eligibleTokens(this.#only);
    } catch (error) {
      if (error instanceof Failure) return undefined;
      throw error;
    }
    const { version } = permitted;
    const needsPeer = need === 'peer';
    const { operation, call: context } = this;
    const besideOperation = this.#requested;
    return this.#parts.pool.spare({
      subject,
      version,
      only,
      operation,
      context,
      beside,
      besideOperation,
      needsPeer,
      accepts,
    });
  }

  /** Reserves a slot on a token that has already answered this use, unless it may no longer serve. */
  slotOn(token: TokenAdapter): Binding | undefined {
    return this.operation && this.#parts.pool.again(token, this.#use.subject, this.operation, this.call);
  }

  /**
   * Records the attempt now, because the use's audit entry will not wait for it. It sends nothing more, and never succeeds.
   * Its slot stays reserved until the token responds.
   */
  abandon(): void {
    const token = this.#token;
    if (token !== undefined && this.#guarded?.hasSent === true && !this.#isRecorded) {
      const performed = this.#mayHaveRun ? 'unknown' : 'no';
      this.#add({ ...describeAttempt(token, 'failed', this.#started), performed, reason: SUPERSEDED });
    }
    this.#isAbandoned = true;
    this.#trace = undefined;
  }

  async #make(slot: Binding | undefined, avoided: TokenAdapter | undefined): Promise<AttemptOutcome<T>> {
    const work = this.#work;
    try {
      const choice = slot ?? this.#chooseToken(avoided);
      const isQueued = choice instanceof Promise;
      if (isQueued) this.#trace?.enter('queue');
      const binding = isQueued ? await choice : choice;
      const guarded = this.#hold(binding);
      // The use may have become invalid meanwhile. Check before the operation builds or counts anything.
      if (isQueued || slot !== undefined) guarded.recheck();
      const { token } = binding;
      this.#token = token;
      this.#trace?.enter('token', token.name);
      const value = await work.run(guarded, binding, this.#context());
      this.#hasAnswer = true;
      guarded.assertReserved();
      this.#release();
      // The use may have ended, and wiped the input that the check would compare with.
      this.#requireWanted();
      if (work.check !== undefined) this.#trace?.enter('verify');
      const finding = await work.check?.(value, token.info?.serial ?? '');
      if (finding !== undefined) return this.#wrongResult(token, finding);
      return this.#succeeded(token, value);
    } catch (error) {
      return this.#outcomeOf(error);
    } finally {
      if (!this.#isAbandoned) this.#use.input = this.#guarded?.content ?? this.#use.input;
    }
  }

  #context(): OperationContext {
    const { call } = this;
    return this.#role === 'turn' ? call : { deadline: call.deadline, signal: call.signal };
  }

  /** Runs in one turn of the event loop, so that only one of two rivals succeeds, and its record comes last. */
  #succeeded(token: TokenAdapter, value: T): AttemptOutcome<T> {
    this.#requireWanted();
    this.rival?.abandon();
    this.#record(token, 'ok');
    const { operation } = this;
    if (operation !== undefined) {
      const isUnconfirmed = this.#guarded?.keyCalls === 2;
      this.#parts.knownAnswers.used(token, operation, this.#started, isUnconfirmed);
    }
    return { kind: 'succeeded', value, token };
  }

  #requireWanted(): void {
    if (this.#isAbandoned) throw new Failure('CANCELLED', 'another attempt has answered');
  }

  #record(token: TokenAdapter, outcome: Attempt['outcome'], error?: unknown): void {
    this.#add(describeAttempt(token, outcome, this.#started, error));
  }

  #add(attempt: Attempt): void {
    if (this.#isAbandoned) return;
    this.#isRecorded = true;
    this.#use.attempts = [...this.#use.attempts, this.#withCalls(attempt)];
  }

  /** Without `calls`, an attempt at an AES encryption stands for the encryption and its check. */
  #withCalls(attempt: Attempt): Attempt {
    const calls = this.#guarded?.keyCalls ?? 0;
    if (this.#checksAs !== undefined) return { ...attempt, calls, confirms: true };
    if (this.operation?.call === 'encrypt') return calls === 2 ? attempt : { ...attempt, calls };
    return this.operation?.call === 'mac' ? this.#withMacCalls(attempt) : attempt;
  }

  /** Without `calls`, an attempt at `mac` stands for both computations. */
  #withMacCalls(attempt: Attempt): Attempt {
    const isHalf = this.#use.permitted.operation === 'mac' && this.#guarded?.keyCalls === 1;
    return { ...attempt, ...(isHalf && { calls: 1 }), ...(this.#role === 'check' && { confirms: true }) };
  }

  #chooseToken(avoided: TokenAdapter | undefined): Binding | Promise<Binding> {
    const { subject, permitted } = this.#use;
    const eligible = this.#use.eligibleTokens(this.#only);
    return this.#parts.pool.choose(subject, permitted.version, this.call, avoided, eligible, this.operation);
  }

  #hold(binding: Binding): GuardedToken {
    const { token } = binding;
    this.#binding = binding;
    this.#started = performance.now();
    this.#guarded = new GuardedToken(
      token,
      (hasUsedKey) => this.#recheckBeforeSend(token, hasUsedKey),
      (contentSha256) => this.#reserve(token, contentSha256),
      this.#use.permitted.version !== undefined,
      () => this.#decryptsCanary(binding),
      () => this.#parts.pool.sent(binding),
    );
    return this.#guarded;
  }

  #reserve(token: TokenAdapter, contentSha256: () => Uint8Array): Promise<void> | undefined {
    this.#requireWanted();
    if (this.#role === 'check') return undefined;
    return this.#use.reservation?.reserve(contentSha256, token.info?.serial ?? '');
  }

  #release(error?: unknown): void {
    if (this.#binding !== undefined) this.#parts.pool.release(this.#binding, error);
    this.#binding = undefined;
  }

  /** @throws Failure, PolicyChanged or AdapterError to end the attempt */
  #recheckBeforeSend(token: TokenAdapter, hasUsedKey: boolean): void {
    const { freezes, regions } = this.#parts;
    this.#requireWanted();
    this.#use.recheck(hasUsedKey || this.#role === 'check');
    if (!hasUsedKey) regions.recheck(this.#use.permitted.version, token);
    if (freezes.isFrozen('token', token.name)) {
      const performed = hasUsedKey ? 'unknown' : 'no';
      throw new AdapterError('TOKEN_UNREACHABLE', 'the token is frozen', { performed });
    }
  }

  async #decryptsCanary(binding: Binding): Promise<boolean> {
    if (this.operation === undefined) return false;
    const { deadline } = this.call;
    const outcome = await this.#parts.pool.marks.testNow(
      binding,
      { ...this.operation, call: 'decrypt' },
      deadline,
    );
    return outcome === 'passed';
  }

  /** Withholds the result and quarantines its token. */
  #wrongResult(token: TokenAdapter, finding: string): AttemptOutcome<never> {
    this.#trace?.leave('MISMATCH');
    this.#parts.quarantine.impose(token, finding);
    this.#record(token, 'mismatch');
    const report = (): Failure => new Failure('INTERNAL', 'internal error', { performed: 'yes' });
    return { kind: 'token-fault', token, mayFailOver: true, isRejection: false, report };
  }

  #outcomeOf(error: unknown): AttemptOutcome<never> | Promise<AttemptOutcome<never>> {
    if (error instanceof PolicyChanged) {
      // Reserving again may mean waiting for approvers, and the token's state can change meanwhile.
      this.#release(new Failure('BUSY', 'not started'));
      return error;
    }
    const { permitted } = this.#use;
    const binding = this.#binding;
    const token = this.#token;
    const failure = error instanceof Refused ? error.failure : toFailure(error);
    this.#release(error);
    this.#trace?.leave(failure.reason);
    const serials = tokensAcceptingMessage(error, this.#parts.keys, permitted.version, this.#only);
    if (serials !== undefined && !serials.has(token?.info?.serial ?? '')) {
      return { kind: 'needs-other-token', serials };
    }
    const isBrokersOwn = error instanceof Failure || error instanceof Refused;
    if (!isBrokersOwn && !(error instanceof AdapterError) && !this.#mayHaveRun) return this.#notRun(error);
    if (token === undefined) return { kind: 'stopped', failure };
    if (!isBrokersOwn) return this.#tokenFailed(token, binding, error);
    // If the key was used before the error, record the attempt, so that the reservation is kept.
    if (this.#guarded?.hasUsedKey === true) this.#record(token, 'ok');
    return { kind: 'stopped', failure };
  }

  /** An unexpected error before the operation was sent is no attempt, because nothing may be reserved for it yet. */
  #notRun(cause: unknown): AttemptOutcome<never> {
    const key = this.operation?.version.name ?? '';
    this.#parts.log('error', 'an operation failed', { key, error: String(cause) });
    return {
      kind: 'stopped',
      failure: new Failure('INTERNAL', 'internal error', { performed: 'no', cause }),
    };
  }

  /** `binding` is undefined if the error came from the check of the result. */
  async #tokenFailed(
    token: TokenAdapter,
    binding: Binding | undefined,
    error: unknown,
  ): Promise<AttemptOutcome<never>> {
    const { pool, log } = this.#parts;
    const { deadline } = this.call;
    const operation = this.operation;
    this.#record(token, 'failed', error);
    const cause =
      binding && operation ? await pool.marks.diagnose(binding, operation, error, deadline) : error;
    const report = (): Failure => {
      const failure = toFailure(cause);
      const key = operation?.version.name ?? '';
      if (failure.reason === 'INTERNAL') log('error', 'an operation failed', { key, error: String(error) });
      return failure;
    };
    const mayFailOver = isRetryableAdapterError(cause) && performance.now() < this.#use.nextCall().deadline;
    const isRejection = !mayFailOver && isDevicesRejection(cause);
    return { kind: 'token-fault', token, mayFailOver, isRejection, report };
  }
}

/** Without a return code, the worker has found the ciphertext malformed, as every worker would. */
function isDevicesRejection(error: unknown): boolean {
  return error instanceof AdapterError && error.reason === 'CIPHERTEXT_REJECTED' && error.ckr !== undefined;
}

/** Returns what a use asks of a token. Undefined for random bytes. */
export function keyOperationOf(
  permitted: AttemptedUse['permitted'],
  bytes: number | undefined,
): KeyOperation | undefined {
  const { version, jose: algorithm } = permitted;
  if (version === undefined || algorithm === undefined) return undefined;
  if (version.purpose !== 'encrypt') return { version, call: version.purpose, algorithm, bytes };
  // The broker encrypts with an RSA public key itself, and the token only decrypts the result.
  const onlyDecrypts = isDecrypting(permitted) || isRsaEncryption(algorithm);
  return { version, call: onlyDecrypts ? 'decrypt' : 'encrypt', algorithm, bytes };
}
