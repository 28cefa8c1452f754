/** Defines the period of an assessment that starts from a sign of misuse. */

/** A sign shows when misuse was noticed, not when it began. An assessment starts this long before the first. */
export const LOOKBACK_MS: number = 7 * 86_400_000;

export function windowBefore(sign: string): string {
  return shifted(sign, -LOOKBACK_MS);
}

export function shifted(time: string, ms: number): string {
  return new Date(Date.parse(time) + ms).toISOString();
}
