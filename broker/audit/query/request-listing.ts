/** Lists the entries that `countRequests` counts: a `refusals` entry belongs to the period and reasons of its repeats. */

import type { Entry } from '../entry/entry-format.ts';
import { type Filter, narrowed } from './filter.ts';
import { firstEntries, type LogQueries, MAX_LIMIT, type Page, type PageRequest } from './queries.ts';
import { delayed, mayMatchRepeats, repeatsIn, SUMMARIES, summariesFor } from './request-counts.ts';

/** The total of a page may include later entries that do not belong. `firstRequests` corrects it. */
export function byRequestTime(log: LogQueries): LogQueries {
  return {
    origin: log.origin,
    count: (...query) => log.count(...query),
    async page(filter, request) {
      const page = await log.page(widened(filter), request);
      const entries = page.entries.filter(({ entry }) => belongs(entry, filter));
      return { ...page, entries, total: page.total - page.entries.length + entries.length };
    },
  };
}

/** Like `firstEntries`. */
export async function firstRequests(
  log: LogQueries,
  filter: Filter,
  request: PageRequest = {},
): Promise<Page> {
  const page = await firstEntries(byRequestTime(log), filter, request);
  const shown = page.entries.length;
  const anyOf = doubtfulSummaries(filter);
  if (!request.withTotal || page.total === shown || anyOf.length === 0) return page;

  const doubtful = narrowed(summariesFor(filter), { anyOf });
  const others = await firstEntries(log, doubtful, { ...page.rest, limit: MAX_LIMIT });
  if (others.rest !== undefined) return { ...page, total: shown, isTotalExact: false };
  const misplaced = others.entries.filter(({ entry }) => !belongs(entry, filter));
  const total = Math.max(shown, page.total - misplaced.length);
  const isLast = page.isTotalExact && total === shown;
  return { ...page, total, rest: isLast ? undefined : page.rest };
}

function belongs(entry: Entry, filter: Filter): boolean {
  return entry.kind !== 'refusals' || repeatsIn(entry, filter, []).length > 0;
}

/** Adds the `refusals` entries that were logged after the period, or that have several reasons. */
function widened(filter: Filter): Filter {
  const { until, reason } = filter;
  if (!mayMatchRepeats(filter) || (until ?? reason) === undefined) return filter;
  const wider = summariesFor(filter);
  const anyOf = [SUMMARIES, { until, reason }];
  return narrowed({ ...filter, until: wider.until, reason: wider.reason }, { anyOf });
}

/** Returns a condition for each sort of `refusals` entry that only its `detail` can place. */
function doubtfulSummaries(filter: Filter): Filter[] {
  const { since, until, reason } = filter;
  if (!mayMatchRepeats(filter)) return [];
  return [
    ...(since === undefined ? [] : [{ until: delayed(since) }]),
    ...(until === undefined ? [] : [{ since: until }]),
    ...(reason === undefined ? [] : [{ reason: '' }]),
  ];
}
