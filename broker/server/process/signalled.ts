/** Waits for the signal that ends a program, once for all its copies. */

import { constants } from 'node:os';

/** How long copies of one signal may take to arrive: a person who asks again is slower. */
const ONE_WISH_MS = 1_000;

/**
 * Resolves at the first of these signals. From a second later on another one ends the process at once: by `exit`,
 * because the kernel ends no process 1 for a signal, and so that the keeper of an upgrade takes its brokers along.
 * Not before: a terminal and many supervisors signal the whole process group, and npm passes on to its script what it
 * gets itself, so that one Ctrl-C comes twice.
 */
export function signalled(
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
      }, ONE_WISH_MS).unref();
    };
    for (const name of signals) process.on(name, handler);
  });
}
