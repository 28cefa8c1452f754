/** The bounded waits of reconciliation: neither a worker nor a file that hangs may hold up key use. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { TokenMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';

/** Gives a token no new key use. @returns ends that; may be called twice */
export type Pause = () => () => void;

const MAX_PAUSE_MS = 100;

/**
 * Runs `read` once the token has answered what it has. A call in flight may or may not be in its count yet: without a pause, a key
 * that is always busy would always have a few that hide as many uses around the broker. A pause that ends early costs only that precision.
 */
export async function whileQuiet<T>(meter: TokenMeter, pause: Pause, read: () => Promise<T>): Promise<T> {
  const until = performance.now() + MAX_PAUSE_MS;
  const resume = pause();
  const timer = setTimeout(resume, MAX_PAUSE_MS);
  try {
    while (performance.now() < until && [...meter.tallies.values()].some(({ pending }) => pending > 0))
      await sleep(1);
    return await read();
  } finally {
    clearTimeout(timer);
    resume();
  }
}

/** Undefined when it takes longer; the work goes on. */
export async function inTime<T>(limitMs: number, work: Promise<T> | undefined): Promise<T | undefined> {
  const late = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => late.resolve(undefined), limitMs);
  return await Promise.race([work, late.promise]).finally(() => clearTimeout(timer));
}
