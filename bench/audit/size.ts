/** How large the log of an audit bench is. */

/** From the size that a target is stated for, the size of this run: that with `--long`, else a hundredth, or by `--entries`. */
export type Sized = (full: number) => number;

export const LARGEST = 10_000_000;

/** @param largest what stands for 10 million entries in this run */
export function sizedTo(largest: number): Sized {
  return (full) => Math.ceil((full * largest) / LARGEST);
}

/** `10m`, `100k`: a row of a smaller run has another name than its target, and so never meets it. */
export function sizeName(entries: number): string {
  if (entries % 1_000_000 === 0) return `${entries / 1_000_000}m`;
  return entries % 1000 === 0 ? `${entries / 1000}k` : String(entries);
}
