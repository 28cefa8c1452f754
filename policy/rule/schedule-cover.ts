/** Decides whether some schedules are open whenever another one is. */

import { areWindowsWithin } from './window-sets.ts';
import type { Schedule } from './windows.ts';

export const ALWAYS_OPEN: Schedule = { windows: [], notBefore: undefined, notAfter: undefined };

/** True only if one of `schedules` is open whenever `wanted` is. */
export function isOpenThroughout(schedules: readonly Schedule[], wanted: Schedule = ALWAYS_OPEN): boolean {
  const lasting = schedules.filter((one) => lastsThrough(one, wanted));
  if (lasting.some(({ windows }) => windows.length === 0)) return true;
  if (lasting.length === 0 || wanted.windows.length === 0) return false;
  return areWindowsWithin(
    wanted.windows,
    lasting.flatMap(({ windows }) => windows),
  );
}

function lastsThrough(outer: Schedule, inner: Schedule): boolean {
  if ((outer.notBefore ?? Number.NEGATIVE_INFINITY) > (inner.notBefore ?? Number.NEGATIVE_INFINITY)) {
    return false;
  }
  return (outer.notAfter ?? Number.POSITIVE_INFINITY) >= (inner.notAfter ?? Number.POSITIVE_INFINITY);
}
