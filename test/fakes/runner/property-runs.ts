/** Scales repetitive tests. They run in full with LASTMILE_TEST_RUNS=full, which `.ci/run --full` sets. */

import { setTimeout as delay } from 'node:timers/promises';

/** Whether this run must try every case. */
export const IS_FULL = process.env['LASTMILE_TEST_RUNS'] === 'full';

/** The number of cases of a long property or fuzz test: all, or a tenth. */
export function runsOf(full: number): number {
  return IS_FULL ? full : Math.ceil(full / 10);
}

/** Pauses a test's background load between requests, so that it does not slow the procedure under test. */
export async function paceLoad(ms: number): Promise<void> {
  if (!IS_FULL && process.env['VITEST'] !== undefined) await delay(ms);
}
