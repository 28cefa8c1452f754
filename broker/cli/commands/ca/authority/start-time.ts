/** Chooses the start of a certificate that must not look older than a freeze or a removal. */

import { setTimeout as pause } from 'node:timers/promises';

/** A time that is further ahead comes from a wrong clock, which must not postdate a certificate. */
const MAX_WAIT_MS = 10_000;

/** Returns the first whole second after `time`. Waits for it, so that a certificate which starts then is valid at once. */
export async function awaitSecondAfter(time: number): Promise<number | undefined> {
  const start = Math.floor(time / 1000) * 1000 + 1000;
  const waitMs = start - Date.now();
  if (waitMs > MAX_WAIT_MS) return undefined;
  if (waitMs > 0) await pause(waitMs);
  return start;
}
