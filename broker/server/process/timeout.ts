/** Waits for a promise with a timeout. */

/** Resolves to the result of `work`, or to undefined after `limitMs`. Does not cancel `work`. */
export async function waitAtMost<T>(limitMs: number, work: Promise<T>): Promise<T | undefined> {
  const late = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => late.resolve(undefined), limitMs);
  try {
    return await Promise.race([work, late.promise]);
  } finally {
    clearTimeout(timer);
  }
}

const DISK_LIMIT_MS = 1_000;

/**
 * Yields undefined if the query fails or hangs, which drops only its own series. A hung query is not repeated,
 * because each call occupies a thread.
 */
export function guardedDiskQuery<Answer>(ask: () => Promise<Answer>): () => Promise<Answer | undefined> {
  let asking: Promise<Answer | undefined> | undefined;
  return () => {
    asking ??= Promise.allSettled([ask()]).then(([answer]) => {
      asking = undefined;
      return answer.status === 'fulfilled' ? answer.value : undefined;
    });
    return waitAtMost(DISK_LIMIT_MS, asking);
  };
}
