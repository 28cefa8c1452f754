/** Counts requests and denials. Commands, reports and the console all use `countRequests`. */

import type { Entry } from '../entry/entry-format.ts';
import { isDenied, requestsIn, UNSERVED_REASONS } from './denials.ts';
import { type Dimension, FIELDS, type Field, valuesOf } from './dimensions.ts';
import { type Filter, narrowed } from './filter.ts';
import { pairedBeginnings } from './paired-changes.ts';
import {
  addTo,
  allEntries,
  type Counts,
  countAll,
  type Group,
  type LeafRange,
  type LogQueries,
  MAX_GROUPINGS,
} from './queries.ts';
import { isRejection } from './rejections.ts';

/**
 * `count` is the number of entries. The other numbers include every repeat that a `refusals` entry stands for, and
 * count a change with two entries once.
 */
export interface RequestGroup extends Group {
  requests: number;
  allowed: number;
  denied: number;
  /** The rejected ciphertexts among `allowed`. */
  rejected: number;
  /** The entries that begin a change whose outcome is counted as the request. */
  begun: number;
}

export interface RequestCounts extends Counts {
  readonly groups: readonly RequestGroup[];
  /** Says why repeats are missing from the groups, if any are. */
  readonly shortfall?: string;
}

interface CountOptions extends LeafRange {
  /** Reads at most this many `refusals` entries. */
  readonly maxSummaries?: number;
}

export const SUMMARIES: Filter = { kind: 'refusals' };
/** A `refusals` entry follows its first repeat within two windows, and `audit.refusal_window` is at most an hour. */
const MAX_DELAY_MS = 2 * 3_600_000;
const NO_REQUESTS = { requests: 0, allowed: 0, denied: 0, rejected: 0, begun: 0 };

/** Returns the group with the most requests first. Repeats count when they happened, not when they were logged. */
export async function countRequests(
  log: LogQueries,
  filter: Filter,
  by: readonly Dimension[],
  { maxSummaries = Number.POSITIVE_INFINITY, ...range }: CountOptions = {},
): Promise<RequestCounts> {
  const sums = new GroupSums();
  if (!mayMatchRepeats(filter)) {
    return { ...(await addEntries(sums, log, filter, by, range)), groups: sums.list() };
  }
  const single = await addEntries(sums, log, narrowed(filter, { not: SUMMARIES }), by, range);
  const repeats = await addRepeats(sums, log, filter, by, { ...range, maxSummaries });
  const shortfall = typeof repeats === 'string' ? repeats : undefined;
  // Entries that could not be read count at their own time.
  const summaries =
    typeof repeats === 'string' ? await countAll(log, narrowed(filter, SUMMARIES), by, range) : repeats;
  for (const group of summaries.groups) sums.add({ ...group, ...NO_REQUESTS });
  const total = single.total + summaries.total;
  return { ...single, total, groups: sums.list(), ...(shortfall && { shortfall }) };
}

/** False only if the filter matches no `refusals` entry. */
export function mayMatchRepeats({ kind, decision, allOf = [] }: Filter): boolean {
  return admits(kind, 'refusals') && admits(decision, 'deny') && allOf.every(mayMatchRepeats);
}

/** False only if the filter matches no first entry of a change. */
function mayMatchChanges({ kind, decision, performed, allOf = [] }: Filter): boolean {
  const isOfKeyUse =
    kind !== undefined && [kind].flat().every((one) => one === 'key-use' || one === 'refusals');
  if (isOfKeyUse) return false;
  return admits(decision, 'allow') && admits(performed, 'unknown') && allOf.every(mayMatchChanges);
}

function admits(condition: Filter[Field], value: string): boolean {
  return condition === undefined || [condition].flat().includes(value);
}

/** Adds entries that stand for at most one request each. */
async function addEntries(
  sums: GroupSums,
  log: LogQueries,
  filter: Filter,
  by: readonly Dimension[],
  range: LeafRange,
): Promise<Counts> {
  const dimensions = [...new Set<Dimension>([...by, 'decision'])];
  if (!by.includes('reason') && dimensions.length <= MAX_GROUPINGS) dimensions.push('reason');
  const counts = await countAll(log, filter, dimensions, range);
  for (const { values, ...group } of counts.groups) {
    const decision = values[dimensions.indexOf('decision')];
    const reason = values[dimensions.indexOf('reason')];
    sums.add({ values: values.slice(0, by.length), ...group, ...outcomes(group.count, decision, reason) });
  }
  if (counts.total > 1 && mayMatchChanges(filter)) {
    // The log may have grown since it was counted.
    const counted = { ...range, before: Math.min(range.before ?? counts.logSize, counts.logSize) };
    for (const { count, ...group } of await pairedBeginnings(log, filter, by, counted)) {
      sums.add({ ...group, ...NO_REQUESTS, count: 0, requests: -count, allowed: -count, begun: count });
    }
  }
  if (dimensions.includes('reason')) return counts;
  // A broker accepts no further dimension, so the waits and failures need a query of their own.
  const unserved = narrowed(filter, { decision: 'deny', reason: UNSERVED_REASONS });
  for (const group of (await countAll(log, unserved, by, range)).groups) {
    sums.add({ ...group, ...NO_REQUESTS, count: 0, denied: -group.count });
  }
  return counts;
}

/** Returns the counts of the `refusals` entries that hold those repeats, or else the shortfall. */
async function addRepeats(
  sums: GroupSums,
  log: LogQueries,
  filter: Filter,
  by: readonly Dimension[],
  { maxSummaries, ...range }: CountOptions,
): Promise<Pick<Counts, 'groups' | 'total'> | string> {
  const candidates = summariesFor(filter);
  if ((await countAll(log, candidates, [], range)).total === 0) return { groups: [], total: 0 };
  const entries = new GroupSums();
  let total = 0;
  let read = 0;
  try {
    for await (const { entry } of allEntries(log, candidates, range)) {
      if (read === maxSummaries) {
        return 'the period has too many repeated denials to count them all; choose a shorter one';
      }
      read++;
      const groups = repeatsIn(entry, filter, by);
      for (const group of groups) sums.add(group);
      const [first] = groups;
      if (first === undefined) continue;
      total++;
      const values = by.map((name) => valueIn({ ...entry, time: first.firstAt }, name));
      entries.add({ ...first, values, count: 1 });
    }
  } catch (error) {
    if ((error as { reason?: unknown }).reason !== 'POLICY_DENIED') throw error;
    return 'repeated denials are not counted, because your role does not allow Audit.Query';
  }
  return { groups: entries.list(), total };
}

/** Matches the `refusals` entries that may stand for requests that match `filter`. */
export function summariesFor(filter: Filter): Filter {
  return {
    ...narrowed(filter, SUMMARIES),
    until: filter.until && delayed(filter.until),
    // A mixed count has its reasons in `detail`.
    reason: filter.reason === undefined ? undefined : [filter.reason, ''].flat(),
  };
}

/** Returns the time by which all repeats before `until` are logged. RFC 3339 ends with the year 9999. */
export function delayed(until: string): string {
  const later = new Date(Date.parse(until) + MAX_DELAY_MS);
  return later.getUTCFullYear() > 9999 ? until : later.toISOString();
}

/** Repeats have no times of their own. If they span a bound of the period, all count, so that none is hidden. */
export function repeatsIn(entry: Entry, filter: Filter, by: readonly Dimension[]): RequestGroup[] {
  const since = filter.since ? Date.parse(filter.since) : 0;
  const until = filter.until ? Date.parse(filter.until) : Number.POSITIVE_INFINITY;
  const whole = repeatSpan(entry);
  const first = Math.max(whole.first, since);
  const last = Math.min(whole.last, until - 1);
  if (first > last) return [];
  const firstAt = new Date(first).toISOString();
  const span = { firstAt, lastAt: new Date(last).toISOString(), firstLeaf: entry.leaf, lastLeaf: entry.leaf };
  return requestsIn(entry)
    .filter(({ reason }) => admits(filter.reason, reason))
    .map(({ reason, count }) => ({
      values: by.map((name) => valueIn({ ...entry, reason, time: firstAt }, name)),
      count: 0,
      ...span,
      ...outcomes(count, entry.decision, reason),
    }));
}

/** Returns the times of a `refusals` entry's first and last repeat, in Unix milliseconds. */
export function repeatSpan(entry: Entry): { readonly first: number; readonly last: number } {
  const { from, repeatedFrom = from, to } = entry.detail ?? {};
  const times = [repeatedFrom, to].map((time) => Date.parse(String(time)) || Date.parse(entry.time));
  // The clock may have been set back between the two.
  return { first: Math.min(...times), last: Math.max(...times) };
}

function valueIn(entry: Entry, name: Dimension): string {
  if (name === 'day') return entry.time.slice(0, 'YYYY-MM-DD'.length);
  if (name === 'hour') return entry.time.slice(0, 'YYYY-MM-DDTHH'.length);
  if (!Object.hasOwn(FIELDS, name)) return '';
  return valuesOf(entry, name as Field)[0] ?? '';
}

function outcomes(requests: number, decision = '', reason = ''): typeof NO_REQUESTS {
  const allowed = decision === 'allow' ? requests : 0;
  const denied = isDenied(decision, reason) ? requests : 0;
  return { requests, allowed, denied, rejected: isRejection(reason) ? allowed : 0, begun: 0 };
}

/** Adds up the groups that have the same values. */
export class GroupSums {
  readonly #groups = new Map<string, RequestGroup>();

  constructor(groups: readonly RequestGroup[] = []) {
    for (const group of groups) this.add(group);
  }

  add(group: RequestGroup): void {
    const sum = this.#groups.getOrInsert(JSON.stringify(group.values), {
      ...group,
      count: 0,
      ...NO_REQUESTS,
    });
    addTo(sum, group);
    sum.requests += group.requests;
    sum.allowed += group.allowed;
    sum.denied += group.denied;
    sum.rejected += group.rejected;
    sum.begun += group.begun;
  }

  list(): RequestGroup[] {
    return [...this.#groups.values()].sort((a, b) => b.requests - a.requests || a.firstLeaf - b.firstLeaf);
  }
}
