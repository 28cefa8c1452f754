/** Work that many ask for and one run does for all of them. */

/**
 * `work` runs once at a time. Each call settles as a run does that began after it, and all calls until that run begins, a turn of
 * the event loop later at the earliest, share it.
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
