/** Splits long work on the main thread into slices, yielding to the event loop between them. */

import { setImmediate as nextTurn } from 'node:timers/promises';

/** Kept short because a request takes four event loop turns and may wait for a slice in each. */
const SLICE_MS = 2;

/** Calls `work` on each item in order. A call is never interrupted, so keep it well below a millisecond. */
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
