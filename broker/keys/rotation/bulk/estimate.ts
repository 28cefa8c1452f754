/** How long a plan takes: key generation as the log has measured it on these tokens, and the overlaps. */

import type { KeyVersion } from '../../key-catalog.ts';
import type { PlanSources } from './sources.ts';

/** Entries of each operation that are looked at; two make a measurement. */
const ENTRIES = 400;

/** Milliseconds that making, replicating and proving a version like this one takes; undefined: none like it was measured. */
export type MakingTime = (like: KeyVersion) => number | undefined;

/** The mean time between the two entries of the latest versions that were made, by type of key and number of tokens. */
export async function makingTimes(
  { reader, catalog }: Pick<PlanSources, 'reader' | 'catalog'>,
  signal: AbortSignal,
): Promise<MakingTime> {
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
      // Keys are made one at a time: until the one before was done, this one only waited.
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
 * When the last next version is in use if nobody is waited for, milliseconds of the Unix epoch.
 *
 * @param underWay when those go into use that are made already
 * @param atMost keys in their overlap at a time; 0: any number
 */
export function endOf(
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
