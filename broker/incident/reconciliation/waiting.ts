/** Bounds the waits of reconciliation, so that a hung worker or file cannot block key use. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { TokenMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';

/** Stops sending new key uses to a token. Returns an idempotent function that resumes them. */
export type Pause = () => () => void;

const MAX_PAUSE_MS = 100;

/**
 * Waits for in-flight calls before `read`. They may or may not be counted yet, so a busy key could otherwise always
 * hide that many bypasses. If the pause times out, only that precision is lost. Without `pause`, reads at once.
 */
export async function whileTokenPaused<T>(
  meter: TokenMeter,
  pause: Pause | undefined,
  read: () => Promise<T>,
): Promise<T> {
  if (pause === undefined) return await read();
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

/** Returns the result of `work`, or undefined after `limitMs`. The work is not cancelled. */
export async function resultWithin<T>(limitMs: number, work: Promise<T> | undefined): Promise<T | undefined> {
  const late = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => late.resolve(undefined), limitMs);
  return await Promise.race([work, late.promise]).finally(() => clearTimeout(timer));
}
