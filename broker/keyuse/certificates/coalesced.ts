/** Coalesces concurrent requests for the same work into one run. */

import { SerialWork } from '../../base/serial-work.ts';

/**
 * Returns a function that runs `work`, one run at a time. Each call settles with a run that started after the call, at
 * least one turn of the event loop later. All calls made before a run starts share it.
 */
export function coalesced(work: () => Promise<void>): () => Promise<void> {
  const runs = new SerialWork();
  let waiting: Promise<void> | undefined;
  return () => {
    waiting ??= runs.enqueue(async () => {
      await new Promise(setImmediate);
      waiting = undefined;
      await work();
    });
    return waiting;
  };
}
