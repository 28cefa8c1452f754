/** Retries a call with backoff until its deadline. */

import { setTimeout as delay } from 'node:timers/promises';
import { backoffMs } from '../../common/backoff.ts';
import { duringWait, isRetryable, LastmileError, Retryable, retryAfterMs } from './errors.ts';

export interface CallContext {
  /** The deadline, as a `performance.now()` value. */
  readonly deadlineAt: number;
  readonly signal: AbortSignal | undefined;
  readonly onRetry?: ((retry: number, error: unknown) => void) | undefined;
  readonly waitsForApproval?: boolean | undefined;
  /** True for a watch or a wait for approval, which the broker may hold until the deadline. */
  isLong?: boolean | undefined;
  /** How long each attempt waits for a connection to the only target. The default is until the deadline. */
  connectLimitMs?: number | undefined;
  /** True if the call is repeated when its connection is found dead. That happens once, in case the finding is wrong. */
  mayAbandon?: boolean | undefined;
  /** True if the next attempt continues a call that began earlier, so that `close` does not refuse it. */
  isAdmitted?: boolean | undefined;
  /** Receives the id of a bound approval request that this call opened. */
  readonly onOpened?: (approval: string) => void;
  /** W3C trace context of the call's span. */
  readonly traceparent?: string | undefined;
}

export interface RetryPolicy {
  /** Total number of attempts, including the first. */
  readonly maxAttempts: number;
  /** Milliseconds to wait before attempt `n + 1`. */
  readonly backoff: (n: number) => number;
}

const BASE_MS = 20;
const CAP_MS = 1000;
/** A retry is late if it has less time than this, and less than the call has already taken. */
const LATE_RETRY_MS = 1000;
/** A broker ends a wait at most 2 s before the deadline. With more time left, its own `max_deadline` ended it. */
const RESUME_WAIT_MS = 2500;

/** Exponential backoff with full jitter, so that clients that failed together do not retry together. */
export function jitteredBackoff(n: number, random: () => number = Math.random): number {
  return random() * backoffMs({ firstMs: BASE_MS, longestMs: CAP_MS }, n);
}

export function cancelled(signal: AbortSignal, performed: 'no' | 'unknown'): LastmileError {
  return new LastmileError('CANCELLED', 'the caller cancelled the call', {
    code: 'CANCELLED',
    performed,
    cause: signal.reason,
  });
}

export function deadlineExceeded(performed: 'no' | 'unknown', cause?: unknown): LastmileError {
  const text =
    performed === 'no' ? 'the deadline passed before the request was sent' : 'no answer before the deadline';
  return new LastmileError('DEADLINE_EXCEEDED', text, { code: 'DEADLINE_EXCEEDED', performed, cause });
}

/** A failed attempt that another one may follow. */
interface Retry {
  readonly kind: 'retry';
  readonly waitMs: number;
  /** What the attempt threw. */
  readonly error: unknown;
  /** What the call would throw if it ended now. */
  readonly reported: unknown;
}

interface Failed {
  readonly kind: 'failed';
  readonly reported: unknown;
}

type Outcome<T> = { readonly kind: 'succeeded'; readonly value: T } | Failed | Retry;

/**
 * Retries transient errors until the deadline, but a request that may have run only if `isIdempotent`. Throws the
 * last error, with `performed: unknown` instead of `no` if an earlier attempt may have run.
 */
export async function withRetries<T>(
  attempt: () => Promise<T>,
  policy: RetryPolicy,
  context: CallContext,
  isIdempotent = false,
): Promise<T> {
  const call = new RetriedCall(policy, context, isIdempotent);
  for (;;) {
    const outcome = await call.attempt(attempt);
    if (outcome.kind === 'succeeded') return outcome.value;
    if (outcome.kind === 'failed') throw outcome.reported;
    await call.backOff(outcome);
  }
}

/** Holds what one call remembers between its attempts. */
class RetriedCall {
  readonly #policy: RetryPolicy;
  readonly #context: CallContext;
  readonly #isIdempotent: boolean;
  readonly #startedAt = performance.now();
  /** Restarts at 0 whenever the broker reports an open approval request. */
  #retries = 0;
  /** Becomes `unknown` once an earlier attempt may have run. */
  #performed: 'no' | 'unknown' = 'no';
  /** The failure that the current attempt retries, if that attempt is late. */
  #lateRetryCause: unknown;
  /** The last error that reported an open approval request. */
  #awaited: LastmileError | undefined;
  #hasResumedWait = false;

  constructor(policy: RetryPolicy, context: CallContext, isIdempotent: boolean) {
    this.#policy = policy;
    this.#context = context;
    this.#isIdempotent = isIdempotent;
  }

  /** Makes one attempt, unless the caller has cancelled the call. */
  async attempt<T>(send: () => Promise<T>): Promise<Outcome<T>> {
    const { signal } = this.#context;
    if (signal?.aborted) return { kind: 'failed', reported: cancelled(signal, this.#performed) };
    try {
      return { kind: 'succeeded', value: await send() };
    } catch (error) {
      this.#noteApproval(error);
      return this.#outcomeOf(error);
    }
  }

  /** Waits until the next attempt is due. @throws LastmileError CANCELLED */
  async backOff({ waitMs, error, reported }: Retry): Promise<void> {
    const { deadlineAt, signal } = this.#context;
    if (error instanceof LastmileError && error.performed !== 'no') this.#performed = 'unknown';
    this.#retries++;
    this.#context.onRetry?.(this.#retries, error);
    await pause(waitMs, signal, this.#performed);
    const now = performance.now();
    const isLate = deadlineAt - now < Math.min(LATE_RETRY_MS, now - this.#startedAt);
    // After a renewal or a refilled limit, the error no longer applies.
    const isResolved = error instanceof Retryable || retryAfterMs(error) !== undefined;
    this.#lateRetryCause = isLate && !isResolved ? reported : undefined;
  }

  #noteApproval(error: unknown): void {
    if (!hasReason(error, 'APPROVAL_REQUIRED')) return;
    const { approval = '', opened, joined, state } = error.metadata;
    if (opened === 'true' || joined === 'true') this.#context.onOpened?.(approval);
    if (state !== 'open') return;
    this.#awaited = error;
    this.#retries = 0;
  }

  #outcomeOf(error: unknown): Failed | Retry {
    // Jitter can start a retry just before the deadline. If such a late retry times out, the call reports the failure
    // that it was retrying, so that an outage does not randomly appear as DEADLINE_EXCEEDED.
    const cause = this.#lateRetryCause;
    if (cause !== undefined && hasReason(error, 'DEADLINE_EXCEEDED')) {
      return { kind: 'failed', reported: error.performed === 'no' ? cause : afterUnknown(cause) };
    }

    const reported = duringWait(this.#performed === 'no' ? error : afterUnknown(error), this.#awaited);
    const failed: Failed = { kind: 'failed', reported: markIfEarly(reported, this.#context) };
    // The approval was rejected or withdrawn between two attempts. Another one would ask the approvers again.
    if (this.#hasResumedWait && approvalCooldown(error) !== undefined) return failed;

    // A wait for approval spans many attempts, credentials and brokers, so only its deadline limits them.
    const isRepeatable = this.#isIdempotent || error === this.#awaited;
    if (isRepeatable && resumesWait(error, this.#context)) this.#hasResumedWait = true;
    else if (!this.#mayRetry(error)) return failed;

    // Refusals cost the broker work, so wait until the limit refills, and add jitter to spread the retries.
    const waitMs = (retryAfterMs(error) ?? 0) + this.#policy.backoff(this.#retries);
    if (performance.now() + waitMs >= this.#context.deadlineAt) return failed;
    return { kind: 'retry', waitMs, error, reported };
  }

  #mayRetry(error: unknown): boolean {
    if (this.#retries + 1 >= this.#policy.maxAttempts) return false;
    return retryAfterMs(error) !== undefined || isRetryable(error, this.#isIdempotent);
  }
}

function hasReason(error: unknown, reason: LastmileError['reason']): error is LastmileError {
  return error instanceof LastmileError && error.reason === reason;
}

function resumesWait(error: unknown, { waitsForApproval, deadlineAt, signal }: CallContext): boolean {
  if (waitsForApproval !== true || signal?.aborted || !(error instanceof LastmileError)) return false;
  // A gateway that stops can reset the stream, which gRPC reports as CANCELLED.
  const isCutShort =
    error.metadata['state'] === 'open' || ['DEADLINE_EXCEEDED', 'CANCELLED'].includes(error.reason);
  return (isCutShort && hasTimeLeft({ deadlineAt })) || isRetryable(error, true);
}

/** Returns how the last approval request ended, `rejected` or `withdrawn`, if `error` reports the cooldown after it. */
export function approvalCooldown(error: unknown): string | undefined {
  return error instanceof LastmileError ? error.metadata['cooldown'] : undefined;
}

/** True if a timeout that happens now is not due to the call's own deadline. */
export function hasTimeLeft({ deadlineAt }: Pick<CallContext, 'deadlineAt'>): boolean {
  return deadlineAt - performance.now() > RESUME_WAIT_MS;
}

/** Adds `ended_early` to the metadata of a timeout that a longer deadline would not have avoided. */
function markIfEarly(error: unknown, context: CallContext): unknown {
  if (!hasReason(error, 'DEADLINE_EXCEEDED') || !hasTimeLeft(context)) return error;
  const { reason, message, code, performed, metadata, cause } = error;
  return new LastmileError(reason, message, {
    code,
    performed,
    metadata: { ...metadata, ended_early: 'true' },
    cause,
  });
}

function afterUnknown(error: unknown): unknown {
  if (!(error instanceof LastmileError) || error.performed !== 'no') return error;
  const { code, metadata } = error;
  return new LastmileError(error.reason, error.message, {
    code,
    performed: 'unknown',
    metadata,
    cause: error,
  });
}

export async function pause(
  ms: number,
  signal: AbortSignal | undefined,
  performed: 'no' | 'unknown',
): Promise<void> {
  try {
    await delay(ms, undefined, signal === undefined ? {} : { signal });
  } catch (error) {
    if (signal?.aborted) throw cancelled(signal, performed);
    throw error;
  }
}

/** Waits for `work` until the call's deadline or abort. It does not cancel the work. */
export async function withinDeadline<T>(
  work: Promise<T>,
  context: CallContext,
  performed: 'no' | 'unknown',
): Promise<T> {
  const { signal } = context;
  const { promise: lost, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(
    () => reject(deadlineExceeded(performed)),
    Math.max(0, context.deadlineAt - performance.now()),
  );
  const abort = (): void => {
    if (signal?.aborted) reject(cancelled(signal, performed));
  };
  signal?.addEventListener('abort', abort, { once: true });
  // Reject instead of throwing here, so that the race still handles a later rejection of `work`.
  abort();
  try {
    return await Promise.race([lost, work]);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', abort);
  }
}
