/** Recognises a JWT's time in the wrong unit, which would otherwise be blamed on a clock. */

/** The year 5138 in seconds, and 1973 in milliseconds. */
const MAX_UNIX_SECONDS = 1e11;

/** Returns a message if `iat`, `nbf` or `exp` can only be in milliseconds or a finer unit. */
export function timeUnitProblem(name: string, time: number): string | undefined {
  if (time < MAX_UNIX_SECONDS) return undefined;
  return `\`${name}\` must be in Unix seconds, but is in milliseconds or a finer unit`;
}
