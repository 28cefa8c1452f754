/** Estimates a bulk rotation's duration from the overlaps and the key generation times in the audit log. */

import type { KeyVersion } from '../../key-catalog.ts';
import type { PlanSources } from './sources.ts';

/** Audit entries read per operation. Each measurement needs two. */
const ENTRIES = 400;

/** Returns the milliseconds to generate, replicate and self-test a similar version, if one was measured. */
export type KeyGenerationTime = (like: KeyVersion) => number | undefined;

/** Measures the mean time between the start and end entries of recent key generations, by key type and token count. */
export async function measureKeyGeneration(
  { reader, catalog }: Pick<PlanSources, 'reader' | 'catalog'>,
  signal: AbortSignal,
): Promise<KeyGenerationTime> {
  const measured = new Map<string, { sum: number; count: number }>();
  for (const operation of ['Admin.PrepareKeyVersion', 'Admin.CreateKey']) {
    const { entries } = await reader.queryPage(
      { kind: 'method', operation, limit: ENTRIES },
      signal,
      ENTRIES / 4,
    );
    const times = new Map<unknown, number>(entries.map(({ entry }) => [entry.leaf, Date.parse(entry.time)]));
    let lastEnd = 0;
    for (const { entry } of entries.toReversed()) {
      const { version = -1 } = (entry.detail?.['settings'] ?? {}) as { readonly version?: number };
      const [made, begun, end] = [
        catalog.find(entry.key ?? '', version),
        times.get(entry.detail?.['begun']),
        Date.parse(entry.time),
      ];
      if (made === undefined || begun === undefined) continue;
      const { sum, count } = measured.get(kindOf(made)) ?? { sum: 0, count: 0 };
      // Keys are generated one at a time, so exclude the time spent waiting for the previous one.
      measured.set(kindOf(made), {
        sum: sum + Math.max(0, end - Math.max(begun, lastEnd)),
        count: count + 1,
      });
      lastEnd = end;
    }
  }
  return (like) => {
    const found = measured.get(kindOf(like));
    return found && found.sum / found.count;
  };
}

function kindOf({ spec, madeWith }: KeyVersion): string {
  return JSON.stringify([spec, madeWith]);
}

/**
 * Returns when the last version activates (Unix milliseconds), assuming no wait for workloads or operators. `underWay`
 * has the activation times of existing versions. `atMost` limits concurrent overlaps; 0 means no limit.
 */
export function estimateCompletion(
  queued: readonly { readonly makingMs: number; readonly overlapMs: number }[],
  underWay: readonly number[],
  atMost: number,
  now: number,
): number {
  const ends = [...underWay];
  let at = now;
  for (const { makingMs, overlapMs } of queued) {
    while (atMost > 0 && ends.length >= atMost) at = Math.max(at, ends.sort((a, b) => b - a).pop()!);
    at += makingMs;
    ends.push(at + overlapMs);
  }
  return ends.reduce((last, end) => Math.max(last, end), at);
}
