/** Names and describes a limit for the callers that it refuses. */

import type { Limit } from '../decision.ts';
import { formatDuration } from '../names/duration.ts';

/** Returns the name of a named limit, or else the id of its rule. */
export function limitName({ name, id }: Limit): string {
  return name ?? id.split('/')[0] ?? id;
}

/** Returns the limit's `per`, such as `1h`, `month` or `life`. */
export function periodText({ perMs, calendar }: Limit): string {
  if (calendar !== undefined) return calendar.unit;
  return perMs === undefined ? 'life' : formatDuration(perMs);
}

/** Returns, for example, `10000 a month`, `4096 bytes per 1h` or `3 in total`. */
export function describeRate({ max, unit, perMs, calendar, burst }: Limit): string {
  const amount = unit === 'bytes' ? `${max} bytes` : String(max);
  if (calendar !== undefined) return `${amount} a ${calendar.unit}`;
  if (perMs === undefined) return `${amount} in total`;
  const rate = `${amount} per ${formatDuration(perMs)}`;
  return burst === undefined ? rate : `${rate}, ${burst} at once`;
}
