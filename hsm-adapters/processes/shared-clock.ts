/** Exchanges timestamps between processes on one machine, each of which has its own origin for `performance.now()`. */

/** The origin of `performance.now()` on the system's monotonic clock, in milliseconds. */
const ORIGIN = Math.min(
  // Take the minimum, because preemption between the two readings can only increase a sample.
  ...Array.from({ length: 8 }, () => -performance.now() + Number(process.hrtime.bigint()) / 1e6),
);

export const TIMESTAMP_BYTES = 8;

/** Writes a `performance.now()` value as an f64be timestamp. Returns the offset after it. */
export function writeTimestamp(bytes: Buffer, moment: number, at: number): number {
  return bytes.writeDoubleBE(moment + ORIGIN, at);
}

/** Returns a local `performance.now()` value, which is untrusted and may be NaN. @throws RangeError if truncated */
export function readTimestamp(bytes: Buffer, at: number): number {
  return bytes.readDoubleBE(at) - ORIGIN;
}
