/** How a log is asked for entries and counts: the same inside its broker, through the broker's API, and of a copy. */

import type { Entry } from '../entry/entry-format.ts';
import type { Dimension } from './dimensions.ts';
import type { Filter } from './filter.ts';

export const DEFAULT_LIMIT = 50;
export const MAX_LIMIT = 1000;

export interface LoggedEntry {
  readonly leafIndex: number;
  /** Exactly as logged. */
  readonly bytes: Uint8Array;
  readonly entry: Entry;
}

/** Leaf indexes. Several questions with the same `before` are about the same entries, however the log grows. */
export interface LeafRange {
  readonly from?: number | undefined;
  /** Exclusive; the end of the log when left out. */
  readonly before?: number | undefined;
}

export interface PageRequest extends LeafRange {
  /** 1 to `MAX_LIMIT`. */
  readonly limit?: number | undefined;
  readonly oldestFirst?: boolean | undefined;
  /** Goes on counting for a while when the page is full. */
  readonly withTotal?: boolean | undefined;
}

/** Where the history in a log starts. Absent, zero and empty members do not apply. Times are RFC 3339. */
export interface LogStart {
  /** Entries before this leaf index were pruned. */
  readonly prunedBefore?: number;
  /** Time of the entry at `prunedBefore`. */
  readonly retainedSince?: string;
  /** Time of the restore that began this log. */
  readonly restoredAt?: string;
  /** Origin of the log that the restore replaced. */
  readonly predecessor?: string;
  /** Time of the last entry of the predecessor that the restore read. */
  readonly knownUntil?: string;
}

/** Which part of the log an answer is about. */
export interface Coverage {
  readonly logSize: number;
  /** Entries before this leaf index were pruned, and are in no answer. */
  readonly prunedBefore: number;
  /** The asker's role sees only a part of the log. */
  readonly scoped: boolean;
  /** The other brokers of its cluster, whose logs are not in it. Absent: there are none, or a copy was asked. */
  readonly otherOrigins?: readonly string[];
  /** Only in a broker's answer: use `logStartOf`. */
  readonly start?: LogStart;
}

export interface Page extends Coverage {
  /** Where a broker has answered. */
  readonly origin?: string;
  readonly entries: readonly LoggedEntry[];
  /** Matching entries in the range, these included; a lower bound unless `isTotalExact`. */
  readonly total: number;
  readonly isTotalExact: boolean;
  /** What is left to ask for, even after a page without entries; undefined: nothing. */
  readonly rest: LeafRange | undefined;
}

export interface Group {
  /** One for each dimension that was asked for; `''`: none. An entry with several values is in the group of each. */
  readonly values: readonly string[];
  count: number;
  /** The earliest and the latest time, RFC 3339. Where a clock went back, they are not those of the two leaves. */
  firstAt: string;
  lastAt: string;
  firstLeaf: number;
  lastLeaf: number;
}

export interface Counts extends Coverage {
  readonly groups: readonly Group[];
  /** Matching entries, each once. */
  readonly total: number;
}

export interface PartialCounts extends Counts {
  /** What is not counted yet; undefined: nothing. */
  readonly rest: LeafRange | undefined;
}

/** Each answer is bounded in size and time. `allEntries`, `firstEntries` and `countAll` ask until they have everything. */
export interface Questions {
  page(filter: Filter, request?: PageRequest): Promise<Page>;
  count(filter: Filter, by: readonly Dimension[], range?: LeafRange): Promise<PartialCounts>;
}

/** Every page, of the entries that the log had at the first. */
export async function* allPages(
  log: Questions,
  filter: Filter,
  request: PageRequest = {},
): AsyncGenerator<Page> {
  for (let range: LeafRange | undefined = {}; range !== undefined; ) {
    const page: Page = await log.page(filter, { limit: MAX_LIMIT, ...request, ...range });
    yield page;
    range = page.rest;
  }
}

/** Every matching entry, a page in memory at a time. */
export async function* allEntries(
  log: Questions,
  filter: Filter,
  request: Omit<PageRequest, 'limit'> = {},
): AsyncGenerator<LoggedEntry> {
  for await (const { entries } of allPages(log, filter, request)) yield* entries;
}

/** A page that has fewer than `limit` entries only when there are no more. */
export async function firstEntries(log: Questions, filter: Filter, request: PageRequest = {}): Promise<Page> {
  const { limit = DEFAULT_LIMIT } = request;
  let page = await log.page(filter, { ...request, limit: Math.min(MAX_LIMIT, limit) });
  while (page.rest !== undefined && page.entries.length < limit) {
    const { entries, logSize } = page;
    const next = await log.page(filter, {
      ...request,
      ...page.rest,
      limit: Math.min(MAX_LIMIT, limit - entries.length),
    });
    page = { ...next, logSize, entries: [...entries, ...next.entries], total: entries.length + next.total };
  }
  return page;
}

/** Complete counts, the largest group first. All groups are held in memory. */
export async function countAll(
  log: Questions,
  filter: Filter,
  by: readonly Dimension[],
  range: LeafRange = {},
): Promise<Counts> {
  const merged = new Map<string, Group>();
  let part = await log.count(filter, by, range);
  const { logSize } = part;
  let total = 0;
  let scoped = false;
  for (;;) {
    total += part.total;
    scoped ||= part.scoped;
    for (const group of part.groups) {
      const id = JSON.stringify(group.values);
      const known = merged.get(id);
      if (known === undefined) merged.set(id, group);
      else addTo(known, group);
    }
    if (part.rest === undefined) break;
    part = await log.count(filter, by, part.rest);
  }
  const groups = [...merged.values()].sort((a, b) => b.count - a.count || a.firstLeaf - b.firstLeaf);
  const { prunedBefore, otherOrigins, start } = part;
  return {
    groups,
    total,
    logSize,
    prunedBefore,
    scoped,
    ...(otherOrigins && { otherOrigins }),
    ...(start && { start }),
  };
}

export function addTo(sum: Group, more: Group): void {
  sum.count += more.count;
  if (more.firstAt < sum.firstAt) sum.firstAt = more.firstAt;
  if (more.lastAt > sum.lastAt) sum.lastAt = more.lastAt;
  sum.firstLeaf = Math.min(sum.firstLeaf, more.firstLeaf);
  sum.lastLeaf = Math.max(sum.lastLeaf, more.lastLeaf);
}
