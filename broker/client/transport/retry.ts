/** Tries a call again, within its deadline. */

import { setTimeout as delay } from 'node:timers/promises';
import { deferred } from './deferred.ts';
import { isRetryable, LastmileError, retryAfterMs } from './errors.ts';

/** Until when, and on whose word, a call goes on. */
export interface Patience {
  /** `performance.now()` after which the result is of no use. */
  readonly deadlineAt: number;
  readonly signal: AbortSignal | undefined;
  readonly onRetry?: ((retry: number, error: unknown) => void) | undefined;
  /** Of the call's span. */
  readonly traceparent?: string | undefined;
}

export interface RetryPolicy {
  /** Attempts in all, the first included. */
  readonly maxAttempts: number;
  /** Milliseconds to wait before attempt `n + 1`. */
  readonly backoff: (n: number) => number;
}

const BASE_MS = 20;
const CAP_MS = 1000;

/** Exponential with full jitter: clients that were refused together do not come back together. */
export function jitteredBackoff(n: number, random: () => number = Math.random): number {
  return random() * Math.min(CAP_MS, BASE_MS * 2 ** n);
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

/**
 * Runs `attempt` again while time may cure its error, as long as the deadline leaves room for another try; where a limit is
 * used up, when the broker says that it has room again. What may have been performed is tried again only when it carries an
 * id (`isNamed`). The error of the last attempt is what the caller gets, with what the worst of them may have done.
 */
export async function withRetries<T>(
  attempt: () => Promise<T>,
  policy: RetryPolicy,
  patience: Patience,
  isNamed = false,
): Promise<T> {
  let mayHaveRun = false;
  for (let n = 0; ; n++) {
    if (patience.signal?.aborted) throw cancelled(patience.signal, mayHaveRun ? 'unknown' : 'no');
    try {
      return await attempt();
    } catch (error) {
      const worst = mayHaveRun ? afterUnknown(error) : error;
      const retryAfter = retryAfterMs(error);
      if ((retryAfter === undefined && !isRetryable(error, isNamed)) || n + 1 >= policy.maxAttempts)
        throw worst;
      // A refusal is not free: nobody asks before there is room, and those who wait for it do not come together.
      const waitMs = (retryAfter ?? 0) + policy.backoff(n);
      if (performance.now() + waitMs >= patience.deadlineAt) throw worst;
      mayHaveRun ||= error instanceof LastmileError && error.performed !== 'no';
      patience.onRetry?.(n + 1, error);
      await pause(waitMs, patience.signal, mayHaveRun ? 'unknown' : 'no');
    }
  }
}

/** This attempt did nothing, but an earlier one may have. */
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

async function pause(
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

/** Waits for `work` no longer than the caller has patience. The work itself goes on. */
export async function within<T>(
  work: Promise<T>,
  patience: Patience,
  performed: 'no' | 'unknown',
): Promise<T> {
  const { signal } = patience;
  const { promise: lost, reject } = deferred<never>();
  const timer = setTimeout(
    () => reject(deadlineExceeded(performed)),
    Math.max(0, patience.deadlineAt - performance.now()),
  );
  const abort = (): void => reject(cancelled(signal!, performed));
  signal?.addEventListener('abort', abort, { once: true });
  // Not thrown before the race, which also takes care of a later rejection of `work`.
  if (signal?.aborted) abort();
  try {
    return await Promise.race([lost, work]);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', abort);
  }
}
