/** Says whether a key's rotation windows still let it rotate, for `keys show` and posture alike. */

import type { RotationPolicy } from '../decision.ts';
import { LAST_DAY } from './windows.ts';

const LATEST: number = LAST_DAY * 86_400_000;

/**
 * True if no window opens once the key is due.
 * @param createdAt of the current version, if there is one
 */
export function haveWindowsEnded(
  rotation: RotationPolicy | undefined,
  createdAt: string | undefined,
  now: number,
): boolean {
  if (rotation?.windows === undefined) return false;
  const { windows, everyMs, afterUses } = rotation;
  // Uses can make a key due at any time.
  if (everyMs === undefined || afterUses !== undefined || createdAt === undefined) {
    return !windows.opensAgain(now);
  }
  return !windows.opensAgain(Math.min(Math.max(now, Date.parse(createdAt) + everyMs), LATEST));
}
