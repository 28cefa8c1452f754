/** Parses and formats the durations of a policy file. */

import { UNIT_MS } from '../../broker/base/duration-units.ts';

/** One number and one unit, such as `500ms`, `10s`, `15m`, `8h` or `30d`. */
export const DURATION: RegExp = /^([1-9][0-9]{0,8})(ms|s|m|h|d)$/;

/** Returns milliseconds, or undefined if the text is not a duration. */
export function parseDuration(text: string): number | undefined {
  const [, amount, unit] = DURATION.exec(text) ?? [];
  const unitMs = unit === undefined ? undefined : UNIT_MS[unit];
  return unitMs === undefined ? undefined : Number(amount) * unitMs;
}

/** Formats with the largest unit that needs no fraction: 90000 becomes `90s`. */
export function formatDuration(ms: number): string {
  for (const unit of ['d', 'h', 'm', 's']) {
    const unitMs = UNIT_MS[unit] ?? 1;
    if (ms !== 0 && ms % unitMs === 0) return `${ms / unitMs}${unit}`;
  }
  return `${ms}ms`;
}
