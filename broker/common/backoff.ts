/** Computes the pauses between retries. */

interface Backoff {
  readonly firstMs: number;
  readonly longestMs: number;
  /** The largest share that is taken off at random, so that callers that failed together do not retry together. */
  readonly jitter?: number;
}

/** Returns the pause, which doubles with each earlier retry up to its limit. */
export function backoffMs(
  { firstMs, longestMs, jitter = 0 }: Backoff,
  earlierRetries: number,
  random: () => number = Math.random,
): number {
  // Without the bound, a first pause of 0 would become NaN.
  const pauseMs = Math.min(firstMs * 2 ** Math.min(earlierRetries, 64), longestMs);
  return jitter === 0 ? pauseMs : pauseMs * (1 - jitter * random());
}
