/** Waits for a termination signal, treating duplicates that arrive close together as one. */

import { constants } from 'node:os';

/** Signals within this window count as duplicates. A person who presses Ctrl-C again takes longer. */
const DUPLICATE_WINDOW_MS = 1_000;

/**
 * Resolves on the first signal; another at least a second later exits at once. Earlier repeats are ignored, because
 * one Ctrl-C can arrive twice: through the process group and through npm. The forced exit calls `exit`, since the
 * default action does not apply to PID 1 and the supervisor's exit handler must kill its brokers.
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
