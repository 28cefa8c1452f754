/** Scales the log sizes of the audit benchmarks. */

/** Maps a target's log size to this run's: unchanged with `--long`, scaled by `--entries`, and otherwise 1%. */
export type Sized = (full: number) => number;

export const LARGEST = 10_000_000;

/** @param largest the size that replaces 10 million entries in this run */
export function sizedTo(largest: number): Sized {
  return (full) => Math.ceil((full * largest) / LARGEST);
}

/** Formats a size as `10m` or `100k`. A smaller run's measures thus have different names and never satisfy a target. */
export function sizeName(entries: number): string {
  if (entries % 1_000_000 === 0) return `${entries / 1_000_000}m`;
  return entries % 1000 === 0 ? `${entries / 1000}k` : String(entries);
}
