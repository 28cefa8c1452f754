/** Moments as people write them: in policies, cases, questions and on the command line. */
const RFC_3339 = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:[0-6]\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/i;

/**
 * Milliseconds since 1970 of a moment as RFC 3339 has it, with its offset, such as `2026-11-21T08:00:00Z`; undefined for
 * everything else: `Date.parse` reads 30 February as 2 March, `5` as a month, and a time without an offset as the machine's own.
 */
export function parseInstant(text: string): number | undefined {
  if (!RFC_3339.test(text)) return undefined;
  try {
    const at = Temporal.Instant.from(text.replace(/(\.\d{9})\d+/, '$1')).epochMilliseconds;
    // A leap second is the last second of a UTC day. It counts as the second before it.
    return text.slice(17, 19) === '60' && at % 86_400_000 < 86_399_000 ? undefined : at;
  } catch (error) {
    // Such a day, hour or offset does not exist.
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
