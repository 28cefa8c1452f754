/** Builds a broker clock whose time, uncertainty and unseen time a test controls. */

import type { ScheduleClock } from '../../../broker/common/schedule-clock.ts';

export function scheduleClock(
  now: () => number = () => Date.now(),
  uncertaintyMs: () => number = () => 0,
  unseenMs: () => number = () => 0,
): ScheduleClock & { steadyNow(): number } {
  return {
    now,
    steadyNow: now,
    uncertaintyMs,
    unseenMs,
    earliestNow: () => now() - uncertaintyMs() - unseenMs(),
  };
}
