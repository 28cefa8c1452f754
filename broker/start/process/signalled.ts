/** Waits for the signal that ends a program, once for all its copies. */

import { constants } from 'node:os';

/** How long copies of one signal may take to arrive: a person who asks again is slower. */
const ONE_WISH_MS = 1_000;

/**
 * Resolves at the first of these signals. From a second later on another one ends the process at once, as without us.
 * Not before: a terminal and many supervisors signal the whole process group, and npm passes on to its script what it
 * gets itself, so that one Ctrl-C comes twice.
 */
export function signalled(signals: readonly NodeJS.Signals[]): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let isFirst = true;
    const handler = (signal: NodeJS.Signals): void => {
      if (!isFirst) return;
      isFirst = false;
      resolve(signal);
      setTimeout(() => {
        for (const name of signals) {
          // The kernel drops a signal that process 1, as in a container, has no handler for.
          if (process.pid === 1) process.once(name, () => process.exit(128 + constants.signals[name]));
          process.off(name, handler);
        }
      }, ONE_WISH_MS).unref();
    };
    for (const name of signals) process.on(name, handler);
  });
}
