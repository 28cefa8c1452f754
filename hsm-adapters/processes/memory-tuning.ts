/** Helps a process release memory that it needed only once. */

/**
 * Pins glibc's malloc thresholds, which otherwise rise to the largest block ever freed (up to 32 and 64 MiB) and retain
 * memory below that. These exceed what normal requests need, so those do not pay for fresh pages.
 */
export const MALLOC_THRESHOLDS = {
  MALLOC_MMAP_THRESHOLD_: String(2 << 20),
  MALLOC_TRIM_THRESHOLD_: String(2 << 20),
} as const;

/**
 * V8's memory reducer runs two full collections and shrinks the young generation whenever the load pauses for a few
 * seconds. That costs up to 10% more CPU time under bursts of requests, for memory that the next burst takes back.
 */
export const KEEP_HEAP_WHEN_IDLE = '--no-memory-reducer';

/**
 * Frees startup garbage, including 4 MiB of the type stripper that V8 would keep for several full GCs. Pauses for about
 * 40 ms, so call it before the first request. Does nothing without `--expose-gc`.
 */
export function collectAfterLoading(): void {
  globalThis.gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}
