/** Waits for a termination signal, treating duplicates that arrive close together as one. */

import { constants } from 'node:os';

/** Signals within this window count as duplicates. A person who presses Ctrl-C again takes longer. */
const DUPLICATE_WINDOW_MS = 1_000;

/**
 * Resolves on the first of `signals`. Another signal at least a second later exits the process immediately.
 *
 * Earlier repeats are ignored because one Ctrl-C can arrive twice: terminals and many supervisors signal the whole
 * process group, and npm also forwards the signal to its script.
 *
 * The forced exit calls `exit` instead of relying on the default action, which the kernel does not apply to PID 1. It
 * also lets the supervisor's exit handler kill its brokers.
 */
export function waitForStopSignal(
  signals: readonly NodeJS.Signals[],
  exit: (code: number) => void = process.exit,
): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let isFirst = true;
    const handler = (signal: NodeJS.Signals): void => {
      if (!isFirst) return;
      isFirst = false;
      resolve(signal);
      setTimeout(() => {
        for (const name of signals)
          process.once(name, () => exit(128 + constants.signals[name])).off(name, handler);
      }, DUPLICATE_WINDOW_MS).unref();
    };
    for (const name of signals) process.on(name, handler);
  });
}
