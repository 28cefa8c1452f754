/** Parses timestamps in policies, test cases, queries and command-line arguments. */
const RFC_3339 = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d:[0-6]\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)$/i;

/** Parses RFC 3339 to Unix milliseconds. `Date.parse` would accept 30 February, `5`, or a time without an offset. */
export function parseInstant(text: string): number | undefined {
  if (!RFC_3339.test(text)) return undefined;
  try {
    const at = Temporal.Instant.from(text.replace(/(\.\d{9})\d+/, '$1')).epochMilliseconds;
    // A leap second is valid only at the end of a UTC day. It maps to the preceding second.
    return text.slice(17, 19) === '60' && at % 86_400_000 < 86_399_000 ? undefined : at;
  } catch (error) {
    // The day, hour or offset does not exist.
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
