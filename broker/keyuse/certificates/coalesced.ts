/** Coalesces concurrent requests for the same work into one run. */

/**
 * Returns a function that runs `work`, one run at a time. Each call settles with a run that started after the call, at
 * least one turn of the event loop later. All calls made before a run starts share it.
 */
export function coalesced(work: () => Promise<void>): () => Promise<void> {
  let last: Promise<void> = Promise.resolve();
  let isWaiting = false;
  const run = async (): Promise<void> => {
    await new Promise(setImmediate);
    isWaiting = false;
    await work();
  };
  return () => {
    if (!isWaiting) last = last.then(run, run);
    isWaiting = true;
    return last;
  };
}
