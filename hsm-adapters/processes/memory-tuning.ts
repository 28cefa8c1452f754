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

/** Below this size, freeing a buffer at once costs more than leaving it to the collector. */
const MIN_DISCARDED_BYTES = 16 << 10;

/**
 * Frees a large buffer now. Such buffers hardly fill the young generation, so they would pile up until they cause a full
 * collection. The caller must be the only owner. A forgotten view becomes empty, and never shows other bytes.
 * Does nothing to a slice that leaves out more than `headerBytes`, because the rest may have other owners.
 */
export function discard(bytes: Uint8Array, headerBytes = 0): void {
  if (bytes.length < MIN_DISCARDED_BYTES) return;
  const { buffer } = bytes;
  if (buffer instanceof ArrayBuffer && buffer.byteLength === headerBytes + bytes.length) buffer.transfer(0);
}

const SCAVENGE_BYTES = 8 << 20;
let unscavengedBytes = 0;
let collect: NodeJS.GCFunction | undefined;

/**
 * Counts a new buffer that cannot be discarded, because its last holder is unknown. Collecting the young generation
 * frees such buffers long before they cause a full collection.
 */
export function countLargeBuffer(bytes: number): void {
  if (bytes < MIN_DISCARDED_BYTES) return;
  unscavengedBytes += bytes;
  if (unscavengedBytes < SCAVENGE_BYTES) return;
  unscavengedBytes = 0;
  collect ??= globalThis.gc ?? exposeCollector();
  collect({ type: 'minor', execution: 'sync' });
}

/**
 * Gets `gc` in the broker, whose flags an operator's unit or the previous release's supervisor chooses. The flag is
 * cleared again, because V8 rejects cached code, including that of Node's own modules, while its flags differ.
 */
function exposeCollector(): NodeJS.GCFunction {
  const { setFlagsFromString } = process.getBuiltinModule('node:v8');
  const { runInNewContext } = process.getBuiltinModule('node:vm');
  setFlagsFromString('--expose-gc');
  try {
    return runInNewContext('gc');
  } finally {
    setFlagsFromString('--no-expose-gc');
  }
}
