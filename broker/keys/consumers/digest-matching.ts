/** Counts outstanding ciphertexts across several audit logs, by matching each digest in all of them. */

import { BUCKETS, bucketOf, type DigestPage, type DigestRow } from './digest-pages.ts';
import { digestAsNumber } from './digest-sums.ts';
import {
  Count,
  combineOutstanding,
  MAX_HELD,
  type Outstanding,
  type OutstandingPart,
} from './outstanding-ciphertexts.ts';

export interface CountedLog {
  readonly part: OutstandingPart;
  /** Reads the page that starts at a bucket. A final log's record has only `part`. */
  readonly readPage?: PageReader | undefined;
}

type PageReader = (from: number) => Promise<DigestPage>;

/** The count is exact for unpruned logs that list their digests, and otherwise an upper bound. @throws as `readPage` */
export async function outstandingAcross(logs: readonly CountedLog[]): Promise<Outstanding> {
  const bySums = combineOutstanding(logs.map(({ part }) => part));
  // The sums suffice if they match, or if no log has re-encrypted another's ciphertext.
  if (!bySums.movedElsewhere) return bySums;
  const count = new Count();
  const readers: PageReader[] = [];
  const summed: OutstandingPart[] = [];
  for (const { part, readPage } of logs) {
    if (readPage === undefined) {
      summed.push(part);
      continue;
    }
    readers.push(readPage);
    if (part.shared !== undefined) count.addShared(part.shared.count, part.shared.lastAt);
  }
  const possibleRepeats: bigint[] = [];
  const lastPages = await mergeRows(readers, ({ digest, made, isMoved }) => {
    if (made === undefined) count.addMoved(digest);
    else if (!isMoved) count.add(made, digest);
    // Each summed log may have re-encrypted it too. Every re-encryption but the first is a repeat.
    const repeats = isMoved ? summed.length : summed.length - 1;
    for (let i = 0; i < repeats && possibleRepeats.length < MAX_HELD; i++) {
      possibleRepeats.push(digestAsNumber(digest));
    }
  });
  for (const { pruned } of lastPages) if (pruned !== undefined) count.addPruned(pruned.count, pruned.lastAt);
  return combineOutstanding([count.asPart(), ...summed], possibleRepeats);
}

/** Visits each digest once, with what all the logs say about it. Holds one page of each log, and returns the last ones. */
async function mergeRows(
  readers: readonly PageReader[],
  visit: (row: DigestRow) => void,
): Promise<readonly DigestPage[]> {
  let pages: readonly DigestPage[] = [];
  let from = 0;
  while (from < BUCKETS) {
    pages = await Promise.all(readers.map((read, i) => pageWith(from, pages[i], read)));
    const end = Math.min(...pages.map((page) => page.end));
    if (end <= from) throw new Error('a page of digests ends before it starts');
    const merged = new Map<string, DigestRow>();
    for (const row of pages.flatMap(({ rows }) => rows)) {
      const bucket = bucketOf(row.digest);
      if (from <= bucket && bucket < end) merged.set(row.digest, { ...merged.get(row.digest), ...row });
    }
    for (const row of merged.values()) visit(row);
    from = end;
  }
  return pages;
}

async function pageWith(bucket: number, held: DigestPage | undefined, read: PageReader): Promise<DigestPage> {
  return held !== undefined && bucket < held.end ? held : await read(bucket);
}
