/** The attempt loop, through which every operation of a workload or an issuer reaches a token. */

import { AdapterError, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { Algorithm } from '../../../hsm-adapters/algorithms.ts';
import type { Attempt, DigestedContent } from '../../audit/entry/entry.ts';
import { isRetryableAdapterError, toFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyOperation } from '../../keys/key-self-test.ts';
import type { Binding } from '../../keys/token-keys.ts';
import { tokensAcceptingMessage } from '../../keys/tokens/placement.ts';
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
  /** Returns the deadline and cancellation of an attempt that starts now. */
  nextCall(): Call;
  /** Narrows the serials of the tokens that may be chosen. @throws Failure */
  eligibleTokens(only: Permitted['only']): Permitted['only'];
  /** Runs in the same turn of the event loop as each send. @throws Failure or PolicyChanged */
  recheck(hasUsedKey: boolean): void;
  /** Audits the failure, and returns the error for the caller. */
  failed(failure: Failure): Promise<Failure>;
}

type AttemptOutcome<T> =
  /** The token's result has passed its check. */
  | { readonly kind: 'succeeded'; readonly value: T }
  /** The use may not go on, on any token. */
  | { readonly kind: 'stopped'; readonly failure: Failure }
  | PolicyChanged
  /** The token was not called, because only the tokens with these serials accept a message of this length. */
  | { readonly kind: 'needs-other-token'; readonly serials: ReadonlySet<string> }
  /** The token failed or gave a wrong result. If no attempt follows, `report` returns the error for the caller. */
  | {
      readonly kind: 'token-fault';
      readonly token: TokenAdapter;
      readonly mayFailOver: boolean;
      readonly report: () => Failure;
    };

/** Ends an attempt before the key is used: a new policy allows the use too, but may have other costs. */
export class PolicyChanged extends Error {
  readonly kind = 'policy-changed';
  readonly reserveAgain: () => Promise<Failure | undefined>;
  constructor(reserveAgain: PolicyChanged['reserveAgain']) {
    super('the policy changed');
    this.reserveAgain = reserveAgain;
  }
}

/** Makes attempts until one succeeds, with one failover after a token's fault. @throws Refused; Failure, audited */
export async function attemptOnTokens<T>(
  parts: StepParts,
  use: AttemptedUse,
  work: TokenWork<T>,
): Promise<T> {
  let { only } = use.permitted;
  let faultyToken: TokenAdapter | undefined;
  let failure: Failure | undefined;
  while (failure === undefined) {
    const outcome = await new TokenAttempt(parts, use, only).make(work, faultyToken);
    switch (outcome.kind) {
      case 'succeeded':
        return outcome.value;
      case 'stopped':
        failure = outcome.failure;
        break;
      case 'policy-changed':
        failure = await outcome.reserveAgain();
        break;
      case 'needs-other-token':
        only = outcome.serials;
        break;
      case 'token-fault':
        if (faultyToken !== undefined || !outcome.mayFailOver) failure = outcome.report();
        faultyToken = outcome.token;
        break;
    }
  }
  const audited = await use.failed(failure);
  throw work.onFailure?.(audited) ?? audited;
}

class TokenAttempt {
  readonly #parts: StepParts;
  readonly #use: AttemptedUse;
  readonly #only: Permitted['only'];
  readonly #call: Call;
  readonly #operation: KeyOperation | undefined;
  /** The slot on the token, while this attempt holds it. */
  #binding: Binding | undefined;
  #guarded: GuardedToken | undefined;
  /** Set once the operation runs. */
  #token: TokenAdapter | undefined;
  #started = 0;

  constructor(parts: StepParts, use: AttemptedUse, only: Permitted['only']) {
    this.#parts = parts;
    this.#use = use;
    this.#only = only;
    this.#call = use.nextCall();
    this.#operation = keyOperationOf(use.permitted);
  }

  /** Waits for a slot on a token, if possible not on `avoided`, runs the operation and checks its result. */
  async make<T>(work: TokenWork<T>, avoided: TokenAdapter | undefined): Promise<AttemptOutcome<T>> {
    const call = this.#call;
    try {
      const choice = this.#chooseToken(avoided);
      const isQueued = choice instanceof Promise;
      if (isQueued) call.trace?.enter('queue');
      const binding = isQueued ? await choice : choice;
      const guarded = this.#hold(binding);
      // The use may have become invalid in the queue. Check before the operation builds or counts anything.
      if (isQueued) guarded.recheck();
      const { token } = binding;
      this.#token = token;
      call.trace?.enter('token', token.name);
      const value = await work.run(guarded, binding, call);
      guarded.assertReserved();
      this.#release();
      if (work.check !== undefined) call.trace?.enter('verify');
      const finding = await work.check?.(value, token.info?.serial ?? '');
      if (finding !== undefined) return this.#wrongResult(token, finding);
      this.#record(token, 'ok');
      return { kind: 'succeeded', value };
    } catch (error) {
      return this.#outcomeOf(error);
    } finally {
      this.#use.input = this.#guarded?.content ?? this.#use.input;
    }
  }

  #record(token: TokenAdapter, outcome: Attempt['outcome'], error?: unknown): void {
    this.#use.attempts = [...this.#use.attempts, describeAttempt(token, outcome, this.#started, error)];
  }

  #chooseToken(avoided: TokenAdapter | undefined): Binding | Promise<Binding> {
    const { subject, permitted } = this.#use;
    const eligible = this.#use.eligibleTokens(this.#only);
    return this.#parts.pool.choose(
      subject,
      permitted.version,
      this.#call,
      avoided,
      eligible,
      this.#operation,
    );
  }

  #hold(binding: Binding): GuardedToken {
    const { permitted, reservation } = this.#use;
    const { token } = binding;
    this.#binding = binding;
    this.#started = performance.now();
    this.#guarded = new GuardedToken(
      token,
      (hasUsedKey) => this.#recheckBeforeSend(token, hasUsedKey),
      (contentSha256) => reservation?.reserve(contentSha256, token.info?.serial ?? ''),
      permitted.version !== undefined,
      () => this.#decryptsCanary(binding),
    );
    return this.#guarded;
  }

  #release(error?: unknown): void {
    if (this.#binding !== undefined) this.#parts.pool.release(this.#binding, error);
    this.#binding = undefined;
  }

  /** @throws Failure, PolicyChanged or AdapterError to end the attempt */
  #recheckBeforeSend(token: TokenAdapter, hasUsedKey: boolean): void {
    const { freezes, regions } = this.#parts;
    this.#use.recheck(hasUsedKey);
    if (!hasUsedKey) regions.recheck(this.#use.permitted.version, token);
    if (freezes.isFrozen('token', token.name)) {
      const performed = hasUsedKey ? 'unknown' : 'no';
      throw new AdapterError('TOKEN_UNREACHABLE', 'the token is frozen', { performed });
    }
  }

  async #decryptsCanary(binding: Binding): Promise<boolean> {
    if (this.#operation === undefined) return false;
    const { deadline } = this.#call;
    const outcome = await this.#parts.pool.marks.testNow(
      binding,
      { ...this.#operation, call: 'decrypt' },
      deadline,
    );
    return outcome === 'passed';
  }

  /** Withholds the result and quarantines its token. */
  #wrongResult(token: TokenAdapter, finding: string): AttemptOutcome<never> {
    this.#call.trace?.leave('MISMATCH');
    this.#parts.quarantine.impose(token, finding);
    this.#record(token, 'mismatch');
    const report = (): Failure => new Failure('INTERNAL', 'internal error', { performed: 'yes' });
    return { kind: 'token-fault', token, mayFailOver: true, report };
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
    this.#call.trace?.leave(failure.reason);
    const serials = tokensAcceptingMessage(error, this.#parts.keys, permitted.version, this.#only);
    if (serials !== undefined && !serials.has(token?.info?.serial ?? '')) {
      return { kind: 'needs-other-token', serials };
    }
    if (token === undefined) return { kind: 'stopped', failure };
    const isBrokersOwn = error instanceof Failure || error instanceof Refused;
    if (!isBrokersOwn) return this.#tokenFailed(token, binding, error);
    // If the key was used before the error, record the attempt, so that the reservation is kept.
    if (this.#guarded?.hasUsedKey === true) this.#record(token, 'ok');
    return { kind: 'stopped', failure };
  }

  /** `binding` is undefined if the error came from the check of the result. */
  async #tokenFailed(
    token: TokenAdapter,
    binding: Binding | undefined,
    error: unknown,
  ): Promise<AttemptOutcome<never>> {
    const { pool, log } = this.#parts;
    const { deadline } = this.#call;
    const operation = this.#operation;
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
    return { kind: 'token-fault', token, mayFailOver, report };
  }
}

/** Returns what a use asks of a token. Undefined for random bytes. */
function keyOperationOf(permitted: AttemptedUse['permitted']): KeyOperation | undefined {
  const { version, jose: algorithm } = permitted;
  if (version === undefined || algorithm === undefined) return undefined;
  if (version.purpose !== 'encrypt') return { version, call: version.purpose, algorithm };
  // The broker encrypts with an RSA public key itself, and the token only decrypts the result.
  const onlyDecrypts = isDecrypting(permitted) || algorithm === 'RSA-OAEP-256';
  return { version, call: onlyDecrypts ? 'decrypt' : 'encrypt', algorithm };
}
