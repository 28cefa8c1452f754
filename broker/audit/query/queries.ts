/** Defines the audit log query interface, shared by the broker, its API and copies of the log. */

import type { Entry } from '../entry/entry-format.ts';
import type { Dimension } from './dimensions.ts';
import type { Filter } from './filter.ts';

export const DEFAULT_LIMIT = 50;
export const MAX_LIMIT = 1000;
/** The dimensions that a broker counts by at once, besides `decision`. */
export const MAX_GROUPINGS = 16;

export interface LoggedEntry {
  readonly leafIndex: number;
  /** Exactly as logged. */
  readonly bytes: Uint8Array;
  readonly entry: Entry;
}

/** A range of leaf indexes. Queries with the same `before` see the same entries, even while the log grows. */
export interface LeafRange {
  readonly from?: number | undefined;
  /** Exclusive. Defaults to the end of the log. */
  readonly before?: number | undefined;
}

export interface PageRequest extends LeafRange {
  /** 1 to `MAX_LIMIT`. */
  readonly limit?: number | undefined;
  readonly oldestFirst?: boolean | undefined;
  /** Keeps counting matches, up to a limit, after the page is full. */
  readonly withTotal?: boolean | undefined;
}

/** Where the history in a log starts. Absent, zero and empty members do not apply. Times are RFC 3339. */
export interface LogStart {
  readonly origin?: string;
  readonly prunedBefore?: number;
  /** Time of the entry at `prunedBefore`. */
  readonly retainedSince?: string;
  /** Time of the restore that began this log. */
  readonly restoredAt?: string;
  /** Origin of the log that the restore replaced. */
  readonly predecessor?: string;
  /** Time of the last entry of the predecessor that the restore read. */
  readonly knownUntil?: string;
  /** When a cluster member started, while it cannot tell whether its disk was reverted before that. */
  readonly uncomparedUntil?: string;
  readonly losses?: readonly LogLoss[];
  /** Includes those of other logs: a predecessor, and the cluster's present and former members. */
  readonly acceptedGaps?: readonly AcceptedGap[];
}

/** RFC 3339 in UTC with milliseconds, as in entries. An absent or empty bound is open. */
export interface Period {
  readonly since?: string | undefined;
  readonly until?: string | undefined;
}

/** One log and a closed interval of time. */
export interface LogInterval {
  readonly origin: string;
  readonly since: string;
  readonly until: string;
}

export interface Acceptance {
  readonly by: string;
  readonly at: string;
  /** The first entry of `audit accept-gap`, in the log of the broker that received it. */
  readonly leaf: number;
  readonly reason: string;
}

export interface AcceptedGap extends LogInterval, Acceptance {}

/** The time between a `log.accept` entry and the last activity before it, or all time before a `log.history`. */
export interface LogLoss {
  readonly leaf: number;
  readonly since: string;
  readonly until: string;
}

/** The log of a broker that has left the cluster. `FormerMemberLog` in audit.proto describes the members. */
export interface FormerLog {
  readonly origin: string;
  readonly leftAt: string;
  readonly hasNeverRun?: boolean;
  readonly heartbeatSize?: number;
  readonly heartbeatTreeSize?: number;
  readonly heartbeatRoot?: string;
  readonly finalSize?: number;
  readonly finalRoot?: string;
  readonly completeSince?: string;
  readonly isLost?: boolean;
}

export interface Coverage {
  readonly logSize: number;
  /** Entries before this leaf index are pruned and never appear in results. */
  readonly prunedBefore: number;
  /** True if the caller's role can see only part of the log. */
  readonly scoped: boolean;
  /** Origins of the cluster's other logs, which this result does not cover. Absent for a copy. */
  readonly otherOrigins?: readonly string[];
  /** The cluster's former members, if a broker reports any. */
  readonly formerMembers?: readonly FormerLog[];
  /** Set only in a broker's response. Read it through `logStartOf`. */
  readonly start?: LogStart;
}

export interface Page extends Coverage {
  /** Set only in a broker's response. */
  readonly origin?: string;
  readonly entries: readonly LoggedEntry[];
  /** Number of matches in the range, including this page. A lower bound unless `isTotalExact`. */
  readonly total: number;
  readonly isTotalExact: boolean;
  /** The range to query next, or undefined at the end. An empty page may still have a remaining range. */
  readonly rest: LeafRange | undefined;
}

export interface Group {
  /** One value per requested dimension, or `''` for none. An entry with several values counts in the group of each. */
  readonly values: readonly string[];
  count: number;
  /** RFC 3339. After a clock rollback, these times may not belong to `firstLeaf` and `lastLeaf`. */
  firstAt: string;
  lastAt: string;
  firstLeaf: number;
  lastLeaf: number;
}

export interface Counts extends Coverage {
  readonly groups: readonly Group[];
  /** Number of distinct matching entries. */
  readonly total: number;
}

export interface PartialCounts extends Counts {
  /** The range not yet counted, or undefined at the end. */
  readonly rest: LeafRange | undefined;
}

/** Responses are limited in size and time. `allEntries`, `firstEntries` and `countAll` paginate. */
export interface LogQueries {
  /** Set for a copy, whose responses do not name their log. */
  readonly origin?: string | undefined;
  page(filter: Filter, request?: PageRequest): Promise<Page>;
  count(filter: Filter, by: readonly Dimension[], range?: LeafRange): Promise<PartialCounts>;
}

/** Yields every page. Entries appended after the first page are excluded. */
export async function* allPages(
  log: LogQueries,
  filter: Filter,
  request: PageRequest = {},
): AsyncGenerator<Page> {
  for (let range: LeafRange | undefined = {}; range !== undefined;) {
    const page: Page = await log.page(filter, { limit: MAX_LIMIT, ...request, ...range });
    yield page;
    range = page.rest;
  }
}

export async function* allEntries(
  log: LogQueries,
  filter: Filter,
  request: Omit<PageRequest, 'limit'> = {},
): AsyncGenerator<LoggedEntry> {
  for await (const { entries } of allPages(log, filter, request)) yield* entries;
}

export async function firstEntries(
  log: LogQueries,
  filter: Filter,
  request: PageRequest = {},
): Promise<Page> {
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

/** Returns complete counts, largest group first. Holds all groups in memory. */
export async function countAll(
  log: LogQueries,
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
  const { rest: _rest, ...last } = part;
  return { ...last, groups, total, logSize, scoped };
}

export function addTo(sum: Group, more: Group): void {
  sum.count += more.count;
  if (more.firstAt < sum.firstAt) sum.firstAt = more.firstAt;
  if (more.lastAt > sum.lastAt) sum.lastAt = more.lastAt;
  sum.firstLeaf = Math.min(sum.firstLeaf, more.firstLeaf);
  sum.lastLeaf = Math.max(sum.lastLeaf, more.lastLeaf);
}
