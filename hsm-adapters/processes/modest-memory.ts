/** How a process gives back memory that it needed once. bench/memory.md has what each keeps. */

/**
 * For the environment. Left to itself, glibc raises these thresholds to the largest block that was ever freed, up to 32 and
 * 64 MiB, and from then on keeps what is freed below them. These are above what all but the largest requests need, which would
 * otherwise pay for fresh pages each time. Other C libraries ignore them.
 */
export const MALLOC_THRESHOLDS = {
  MALLOC_MMAP_THRESHOLD_: String(2 << 20),
  MALLOC_TRIM_THRESHOLD_: String(2 << 20),
} as const;

/**
 * Collects what loading has left in this thread: its garbage, and the bytecode that ran once, which holds 4 MiB of the type
 * stripper. V8 would wait for several full collections, and a thread that keeps little never has one. Stops the thread for
 * some 40 ms, so call it before the first request. Does nothing without `--expose-gc`.
 */
export function collectAfterLoading(): void {
  globalThis.gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}
