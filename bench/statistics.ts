import type { Sample } from './closed-loop.ts';

/** A summary of one scenario's samples across rounds. */
export interface Summary {
  /** The median of the rounds. */
  readonly operationsPerSecond: number;
  /** Percentiles over the operations of all rounds. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly operations: number;
  readonly failures: number;
}

export function summarise(samples: readonly Sample[]): Summary {
  const total = samples.reduce((sum, sample) => sum + sample.latenciesMs.length, 0);
  const latencies = new Float64Array(total);
  let at = 0;
  for (const { latenciesMs } of samples) {
    latencies.set(latenciesMs, at);
    at += latenciesMs.length;
  }
  latencies.sort();
  return {
    operationsPerSecond: median(samples.map(rate)),
    p50Ms: percentile(latencies, 0.5),
    p99Ms: percentile(latencies, 0.99),
    p999Ms: percentile(latencies, 0.999),
    operations: total,
    failures: samples.reduce((sum, { failures }) => sum + countOf(failures), 0),
  };
}

export function rate(sample: Sample): number {
  return sample.operations / sample.seconds;
}

/**
 * Returns the median of the per-round ratios of `path` to its baseline. Pairing by round cancels out periods in which
 * the machine was slow.
 */
export function ratio(path: readonly Sample[], ceiling: readonly Sample[]): number {
  const rounds = Math.min(path.length, ceiling.length);
  return median(Array.from({ length: rounds }, (_, round) => rate(path[round]!) / rate(ceiling[round]!)));
}

export function countOf(failures: Readonly<Record<string, number>>): number {
  return Object.values(failures).reduce((sum, count) => sum + count, 0);
}

/** Returns NaN for an empty list, and the mean of the middle two for an even count. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length / 2;
  if (sorted.length % 2 === 1) return sorted[Math.floor(middle)]!;
  return sorted.length === 0 ? Number.NaN : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** Returns the nearest-rank percentile of an ascending array, or NaN if it is empty. */
export function percentile(sorted: Float64Array, share: number): number {
  if (sorted.length === 0) return Number.NaN;
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)]!;
}
