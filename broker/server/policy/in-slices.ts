/** Long work on the thread that serves, with a turn of the event loop between its slices. */

import { setImmediate as nextTurn } from 'node:timers/promises';

/** A request passes through four turns, and may wait for a slice in each. */
const SLICE_MS = 2;

/** Calls `work` with each item in order. One call is never cut: keep it well below a millisecond. */
export async function inSlices<T>(items: Iterable<T>, work: (item: T) => void): Promise<void> {
  let until = performance.now() + SLICE_MS;
  for (const item of items) {
    if (performance.now() >= until) {
      await nextTurn();
      until = performance.now() + SLICE_MS;
    }
    work(item);
  }
}
