/**
 * Which refusals may be made again unchanged, and when: the one answer for `google.rpc.RetryInfo`, for gRPC's pushback
 * trailer and for our own client.
 *
 * Only what provably did not run is ever advised, because a stock client that retries has no way to ask what became of it.
 */

/** What time alone may cure, and after how long, in milliseconds, another try is worth its while. */
const TRANSIENT: ReadonlyMap<string, number> = new Map([
  ['BUSY', 100],
  ['TOKEN_UNREACHABLE', 1_000],
  ['AUDIT_UNAVAILABLE', 1_000],
  ['STATE_UNAVAILABLE', 1_000],
]);

export function isTransient(reason: string): boolean {
  return TRANSIENT.has(reason);
}

/** What a refusal says of itself. */
interface Refused {
  readonly reason: string;
  readonly performed: string;
  readonly metadata: Readonly<Record<string, string>>;
}

const RETRY_AFTER = /^(\d{1,9}(?:\.\d{1,9})?)s$/;

/** Milliseconds after which a limit of the policy has room again; undefined: not refused by one, or used up for good. */
export function limitHasRoomAfterMs({ reason, performed, metadata }: Refused): number | undefined {
  if (reason !== 'RATE_LIMITED' || performed !== 'no') return undefined;
  const [, seconds] = RETRY_AFTER.exec(metadata['retry_after'] ?? '') ?? [];
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

/**
 * Milliseconds after which the same call may be made again; undefined: never, or not without asking what was performed.
 *
 * @param random from 0 up to 1: whoever is refused together should not come back together, as stock clients wait exactly so
 *   long
 */
export function retryAfterMs(refused: Refused, random: () => number = Math.random): number | undefined {
  const limitMs = limitHasRoomAfterMs(refused);
  if (limitMs !== undefined) return limitMs;
  const delay = refused.performed === 'no' ? TRANSIENT.get(refused.reason) : undefined;
  return delay === undefined ? undefined : Math.round(delay * (1 + random()));
}
