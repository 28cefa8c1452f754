/** Counts key uses and denials over a period, and lists the reasons why such an answer is incomplete. */

import { type Answer, History } from '../../audit/history/history.ts';
import { type Gap, textsOf, verdictOf } from '../../audit/history/verdict.ts';
import { NOT_KEY_USE, UNSERVED_REASONS } from '../../audit/query/denials.ts';
import type { Dimension } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import type { LogQueries, Period } from '../../audit/query/queries.ts';
import { countRequests, type RequestCounts } from '../../audit/query/request-counts.ts';
import type { Text } from '../../common/advice.ts';
import { USED } from '../../incident/impact/log-snapshot.ts';
import type { Timeline } from './document.ts';
import { searchLink } from './links.ts';

/** RFC 3339 in UTC with milliseconds. `until` is exclusive. */
export interface ClosedPeriod {
  readonly since: string;
  readonly until: string;
}

export interface Activity {
  readonly uses: number;
  readonly denials: number;
  /** Ciphertexts that a token rejected. They are not among `uses`. */
  readonly rejected: number;
  /** Selects the entries that were counted. */
  readonly requests: Filter;
  readonly timeline: Timeline;
  readonly scoped: boolean;
  /** For `Document.gaps`. */
  readonly gaps: Text[];
}

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MAX_INTERVALS = 60;
const MAX_REFUSALS = 20_000;
const SERIES: Timeline['series'] = [
  { name: 'Uses' },
  { name: 'Denials', tone: 'bad' },
  { name: 'Rejected ciphertexts', tone: 'warning' },
];

/** Counts only requests to use a key, so queries of the log are not activity. */
export async function activity(log: LogQueries, filter: Filter, period: ClosedPeriod): Promise<Activity> {
  const [since, until] = [Date.parse(period.since), Date.parse(period.until)];
  const shortest = (until - since) / MAX_INTERVALS;
  const stepMs =
    [1, 2, 3, 6].map((hours) => hours * HOUR_MS).find((ms) => ms >= shortest) ??
    Math.ceil(shortest / DAY_MS) * DAY_MS;
  const requests = await requestFilter(log, { ...filter, ...period });
  const unit = stepMs < DAY_MS ? 'hour' : 'day';
  const { groups, scoped, ...answer } = await countWithGaps(log, requests, [unit]);
  // The figures also show what did not happen.
  const gaps = textsOf(verdictOf(answer.gaps, 'absence').blocking);
  const hasRejected = groups.some(({ rejected }) => rejected > 0);
  const series = SERIES.slice(0, hasRejected ? 3 : 2);
  const first = since - (since % Math.min(stepMs, DAY_MS));
  const byInterval = Map.groupBy(groups, ({ firstAt }) => Math.floor((Date.parse(firstAt) - first) / stepMs));
  const intervals = Array.from({ length: Math.ceil((until - first) / stepMs) }, (_, i) => {
    const start = first + i * stepMs;
    const href = searchLink({
      ...requests,
      since: new Date(Math.max(start, since)).toISOString(),
      until: new Date(Math.min(start + stepMs, until)).toISOString(),
    });
    const { uses, denials, rejected } = totalsOf(byInterval.get(i) ?? []);
    return { start, values: [uses, denials, rejected].slice(0, series.length), href };
  });
  const timeline: Timeline = { type: 'timeline', series, stepMs, intervals };
  return { ...totalsOf(groups), requests, timeline, scoped, gaps };
}

function totalsOf(groups: RequestCounts['groups']): Pick<Activity, 'uses' | 'denials' | 'rejected'> {
  const sum = (name: 'allowed' | 'denied' | 'rejected') => groups.reduce((all, one) => all + one[name], 0);
  return { uses: sum('allowed') - sum('rejected'), denials: sum('denied'), rejected: sum('rejected') };
}

/** Excludes only the failures, waits, operations and `ignored` reasons that occur, which keeps links short. */
export async function requestFilter(log: LogQueries, filter: Filter, ignored?: RegExp): Promise<Filter> {
  const kinds = ['key-use', 'refusals'];
  const unserved = { ...filter, kind: kinds, allOf: [...(filter.allOf ?? []), { not: USED }] };
  const { groups } = await countForPage(log, unserved, ['kind', 'reason', 'operation', 'decision']);
  const seen = (i: number, decision = 'deny'): string[] => [
    ...new Set(groups.flatMap(({ values }) => (values[3] === decision ? values[i]! : []))),
  ];
  const unperformed = seen(1, 'allow');
  const reason = seen(1).filter((name) => UNSERVED_REASONS.includes(name) || ignored?.test(name));
  const operation = seen(2).filter((name) => NOT_KEY_USE.test(name));
  const anyOf = [
    ...(reason.length > 0 ? [{ decision: 'deny', reason }] : []),
    ...(unperformed.length > 0 ? [{ decision: 'allow', performed: 'no', reason: unperformed }] : []),
    ...(operation.length > 0 ? [{ operation }] : []),
  ];
  const kind = seen(0).includes('refusals') ? kinds : 'key-use';
  return { ...filter, kind, ...(anyOf.length > 0 && { not: { anyOf } }) };
}

/** Limits the work, so that a page still loads after a long flood of denials. */
export function countForPage(
  log: LogQueries,
  filter: Filter,
  by: readonly Dimension[],
): Promise<RequestCounts> {
  return countRequests(log, filter, by, { maxSummaries: MAX_REFUSALS });
}

export async function countWithGaps(
  log: LogQueries,
  filter: Filter,
  by: readonly Dimension[],
): Promise<RequestCounts & { readonly gaps: Gap[] }> {
  const { found, gaps } = await askForPage(log, filter, (all) => countForPage(all, filter, by));
  if (found.shortfall) gaps.push({ cause: 'unread', message: found.shortfall });
  return { ...found, gaps };
}

export function askForPage<T>(
  log: LogQueries,
  { since, until }: Period,
  read: (log: LogQueries) => Promise<T>,
): Promise<Answer<T>> {
  const include = 'query it with --directory DIR';
  return new History(logsOf(log)).ask(read, { about: 'all-entries', since, until, include });
}
