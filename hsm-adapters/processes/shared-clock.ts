/** Moments as the processes of one machine tell them to each other: `performance.now()` starts anew in each of them. */

/** Where `performance.now()` is 0 on the system's monotonic clock, milliseconds. */
const ORIGIN = Math.min(
  // A process that loses its processor between the two readings gets too much, and never too little.
  ...Array.from({ length: 8 }, () => -performance.now() + Number(process.hrtime.bigint()) / 1e6),
);

export const MOMENT_BYTES = 8;

/** Writes a `performance.now()` of this process, as f64be. @returns the offset behind it */
export function writeMoment(bytes: Buffer, moment: number, at: number): number {
  return bytes.writeDoubleBE(moment + ORIGIN, at);
}

/** As a `performance.now()` of this process. Any number, NaN too: the writer chose it. @throws RangeError beyond the end */
export function readMoment(bytes: Buffer, at: number): number {
  return bytes.readDoubleBE(at) - ORIGIN;
}
