/** Reads the affected results that the index cannot judge: whether each has expired, or was a data key. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { advice, mention } from '../../common/advice.ts';
import { type LogSnapshot, RELEASED, sumOf } from './log-snapshot.ts';
import type { Activity } from './report.ts';

export interface Examination {
  /** Newest first. A result that a retry received again from the cache appears once. */
  readonly batches: AsyncIterable<readonly Entry[]>;
  readonly unexamined: number;
}

/** Reads at most `most` results of these operations, and records a gap if there are more. */
export function examine(
  snapshot: LogSnapshot,
  affected: Filter,
  uses: readonly Activity[],
  operation: readonly string[],
  most: number,
): Examination {
  const rows = uses.filter((row) => row.outcome === 'released' && operation.includes(row.operation));
  const count = sumOf(rows);
  const names = [...new Set(rows.map((row) => row.operation))].join(' and ');
  if (count > most) {
    snapshot.gaps.add(
      advice`only the newest ${String(most)} of ${String(count)} results of ${names} were examined: shorten the window, or run ${mention('audit impact --examine')} with a higher limit`,
    );
  }
  const pages = snapshot.pages([{ ...RELEASED, operation }, affected], Math.min(count, most));
  return { batches: distinctResults(snapshot, pages), unexamined: Math.max(0, count - most) };
}

/** A cached result's entry has no digest or expiry. If its original is not affected, it takes them from there. */
async function* distinctResults(
  snapshot: LogSnapshot,
  pages: AsyncIterable<Entry[]>,
): AsyncGenerator<Entry[]> {
  const isCached = ({ repeats, performed }: Entry): boolean => repeats !== undefined && performed === 'no';
  const retries = new Map<number, Entry>();
  for await (const page of pages) {
    for (const entry of page)
      if (isCached(entry)) retries.set(entry.repeats!, entry);
      else retries.delete(entry.repeats ?? entry.leaf);
    yield page.filter((entry) => !isCached(entry));
  }
  for (const [leaf, retry] of retries) {
    yield [{ ...(await describingEntry(snapshot, retry, leaf)), ...retry }];
  }
}

/** Returns the request's first entry, or if that try failed, the entry of the try that released the result. */
async function describingEntry(
  snapshot: LogSnapshot,
  retry: Entry,
  first: number,
): Promise<Entry | undefined> {
  const [original] = await snapshot.entries([RELEASED], 1, first + 1);
  if (original?.leaf === first) return original;
  const { key, operation } = retry;
  for await (const page of snapshot.pages([{ ...RELEASED, key, operation }], undefined, retry.leaf)) {
    const found = page.find(({ repeats, performed }) => repeats === first && performed === 'yes');
    if (found !== undefined) return found;
    if (page.some(({ leaf }) => leaf < first)) break;
  }
  return undefined;
}
