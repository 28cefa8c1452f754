/**
 * Decides which errors can be retried unchanged, and after how long. `google.rpc.RetryInfo`, gRPC's pushback trailer
 * and the SDK all use these rules.
 *
 * A retry is suggested only if the request provably did not run, because a generic gRPC client cannot check that
 * itself.
 */

/** Transient reasons, each with the base retry delay in milliseconds. */
const TRANSIENT: ReadonlyMap<string, number> = new Map([
  ['BUSY', 100],
  ['TOKEN_UNREACHABLE', 1_000],
  ['AUDIT_UNAVAILABLE', 1_000],
  ['STATE_UNAVAILABLE', 1_000],
]);

export function isTransient(reason: string): boolean {
  return TRANSIENT.has(reason);
}

/** The fields of an error that determine its retry delay. */
interface Refused {
  readonly reason: string;
  readonly performed: string;
  readonly metadata: Readonly<Record<string, string>>;
}

const RETRY_AFTER = /^(\d{1,9}(?:\.\d{1,9})?)s$/;

/** Returns the milliseconds until a rate limit refills, or undefined for other errors and exhausted budgets. */
export function rateLimitDelayMs({ reason, performed, metadata }: Refused): number | undefined {
  if (reason !== 'RATE_LIMITED' || performed !== 'no') return undefined;
  const [, seconds] = RETRY_AFTER.exec(metadata['retry_after'] ?? '') ?? [];
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

/**
 * Returns the retry delay in milliseconds, or undefined if the error is permanent or the key may have been used.
 *
 * @param random returns a number in [0, 1) for jitter. Generic clients wait exactly the suggested time, so without
 * jitter they would all retry together.
 */
export function retryAfterMs(refused: Refused, random: () => number = Math.random): number | undefined {
  const limitMs = rateLimitDelayMs(refused);
  if (limitMs !== undefined) return limitMs;
  const delay = refused.performed === 'no' ? TRANSIENT.get(refused.reason) : undefined;
  return delay === undefined ? undefined : Math.round(delay * (1 + random()));
}
