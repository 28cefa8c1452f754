/** Helps a process release memory that it needed only once. */

/**
 * Environment variables that pin glibc's malloc thresholds. By default glibc raises them to the largest block ever
 * freed, up to 32 and 64 MiB, and retains freed memory below them. These values exceed the needs of all but the largest
 * requests, so that normal requests do not pay for fresh pages. Other C libraries ignore them.
 */
export const MALLOC_THRESHOLDS = {
  MALLOC_MMAP_THRESHOLD_: String(2 << 20),
  MALLOC_TRIM_THRESHOLD_: String(2 << 20),
} as const;

/**
 * Frees this thread's startup garbage and run-once bytecode, which retains 4 MiB of the type stripper. V8 would wait
 * for several full GCs, which a thread with a small heap never has. Pauses the thread for about 40 ms, so call it
 * before the first request. Does nothing without `--expose-gc`.
 */
export function collectAfterLoading(): void {
  globalThis.gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}
