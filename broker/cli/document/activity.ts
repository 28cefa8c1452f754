/** Counts key uses and denials over a period, and lists the reasons why such an answer is incomplete. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Period } from '../../audit/query/completeness.ts';
import { type Coverage, countAll, firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { gapsOfLog } from '../audit/query/completeness.ts';
import type { Timeline } from './document.ts';
import { type FlatFilter, viewLink } from './links.ts';

/** RFC 3339 in UTC with milliseconds. `until` is exclusive. */
export interface ClosedPeriod {
  readonly since: string;
  readonly until: string;
}

export interface Activity {
  readonly uses: number;
  /** Includes `repeats`. */
  readonly denials: number;
  readonly denialsLink: string;
  /** The `refusals` entries, each of which stands for `count` repeated denials. */
  readonly repeats: readonly { readonly entry: Entry; readonly count: number }[];
  readonly timeline: Timeline;
  /** For `Document.gaps`. */
  readonly gaps: string[];
}

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MAX_INTERVALS = 60;
const MAX_REFUSALS = 20_000;
const NOT_KEY_USE = /^(Admin|Audit|Approvals|Attestation)\./;

/** Counts only requests to use a key, so queries of the log are not activity. */
export async function activity(log: LogQueries, filter: FlatFilter, period: ClosedPeriod): Promise<Activity> {
  const [since, until] = [Date.parse(period.since), Date.parse(period.until)];
  const shortest = (until - since) / MAX_INTERVALS;
  const stepMs =
    [1, 2, 3, 6].map((hours) => hours * HOUR_MS).find((ms) => ms >= shortest) ??
    Math.ceil(shortest / DAY_MS) * DAY_MS;
  const selected = { kind: 'key-use', ...filter };
  const counts = await countAll(log, { ...selected, ...period }, [
    stepMs < DAY_MS ? 'hour' : 'day',
    'decision',
  ]);
  const refusals = await firstEntries(
    log,
    { ...filter, ...period, kind: 'refusals' },
    { limit: MAX_REFUSALS },
  );
  const summaries = refusals.entries.map(({ entry }) => ({
    entry,
    count: Number(entry.detail?.['count']) || 0,
  }));
  const repeats = summaries.filter(({ entry }) => !NOT_KEY_USE.test(entry.operation));
  const others = [...new Set(summaries.map(({ entry }) => entry.operation))].filter((name) =>
    NOT_KEY_USE.test(name),
  );
  const linked =
    repeats.length === 0
      ? selected
      : {
          ...filter,
          kind: ['key-use', 'refusals'],
          where: others.length === 0 ? undefined : JSON.stringify({ not: { operation: others } }),
        };
  const first = since - (since % Math.min(stepMs, DAY_MS));
  const intervals = Array.from({ length: Math.ceil((until - first) / stepMs) }, (_, i) => {
    const start = first + i * stepMs;
    const href = viewLink('/search', {
      ...linked,
      since: new Date(Math.max(start, since)).toISOString(),
      until: new Date(Math.min(start + stepMs, until)).toISOString(),
    });
    return { start, values: [0, 0], href };
  });
  const totals = [0, 0];
  const repeated = repeats.map(({ entry, count }) => ({ values: ['', 'deny'], count, firstAt: entry.time }));
  for (const { values, count, firstAt } of [...counts.groups, ...repeated]) {
    const series = ['allow', 'deny'].indexOf(values[1]!);
    if (series < 0) continue;
    totals[series]! += count;
    const interval = intervals[Math.floor((Date.parse(firstAt) - first) / stepMs)];
    if (interval !== undefined) interval.values[series]! += count;
  }
  const series = [{ name: 'Uses' }, { name: 'Denials', tone: 'bad' as const }];
  return {
    uses: totals[0]!,
    denials: totals[1]!,
    denialsLink: viewLink('/search', { ...linked, decision: 'deny', ...period }),
    repeats,
    timeline: { type: 'timeline', series, stepMs, intervals },
    gaps: [
      ...(await coverageGaps(log, counts, period)),
      ...(refusals.rest === undefined
        ? []
        : ['the period has too many repeated denials to count them all; choose a shorter one']),
    ],
  };
}

/** Covers a pruned or restored log, a scoped role, and the other logs of a cluster. */
export async function coverageGaps(log: LogQueries, answer: Coverage, period: Period): Promise<string[]> {
  const gaps = await gapsOfLog(log, answer, period, 'query it with --directory DIR');
  const others = answer.otherOrigins ?? [];
  return [
    ...gaps.map(({ message }) => message),
    ...(answer.scoped ? ['your role can see only part of the audit log'] : []),
    ...(others.length > 0
      ? [`the logs of the cluster's other brokers are not included: ${others.join(', ')}`]
      : []),
  ];
}
