/** Summarizes a period of the audit log, and the equally long period before it. */

import { countAcrossLogs, type NamedLog } from '../../audit/query/multi-log.ts';
import { allEntries, countAll, firstEntries } from '../../audit/query/queries.ts';
import type { Citation } from '../../incident/impact/report.ts';
import { activity, type ClosedPeriod } from '../document/activity.ts';
import type { Timeline } from '../document/document.ts';
import { formatTime } from '../document/format.ts';
import { type Change, changesOf, type Finding, findingsOf, gapsOf } from './log-records.ts';
import type { OverdueRotations } from './overdue-rotations.ts';

const USES = { kind: 'key-use', decision: 'allow' };
/** Other denials, such as a finding or a rejected policy file, are not requests. */
const REFUSED = {
  kind: ['key-use', 'attestation', 'method', 'approval'],
  decision: 'deny',
  not: { reason: '' },
};

/** A report makes these calls itself, to find out what the caller's role can read. */
const PROBES = ['Admin.ListRotations', 'Admin.ListKeyVersions'];

interface Refusal extends Pick<Citation, 'origin' | 'leaf'> {
  readonly workload: string;
  readonly operation: string;
  readonly key: string;
  readonly reason: string;
  /** Includes merged repeats. `leaf` is the latest entry. */
  readonly count: number;
}

interface Ranked {
  readonly name: string;
  readonly count: number;
}

interface PeriodSummary extends ClosedPeriod {
  readonly totals: Readonly<Record<'uses' | 'workloads' | 'refused' | 'findings' | 'accessChanges', number>>;
  readonly workloads: readonly Ranked[];
  readonly keys: readonly Ranked[];
  readonly refused: readonly Refusal[];
  readonly findings: readonly Finding[];
  readonly accessChanges: readonly Change[];
}

export interface PeriodicReport extends PeriodSummary {
  readonly generatedAt: string;
  readonly gaps: readonly string[];
  readonly notes: readonly string[];
  /** The anomaly detector's state, as in Audit.ListFindings. Null if it could not be read. */
  readonly detector: string | null;
  readonly overdueRotations: Omit<OverdueRotations, 'gaps'>;
  /** `totals` is null, and `gaps` says why, if the log does not cover that period. */
  readonly previous: ClosedPeriod & {
    readonly totals: PeriodSummary['totals'] | null;
    readonly gaps: readonly string[];
  };
}

export async function gatherPeriod(
  logs: readonly NamedLog[],
  period: ClosedPeriod,
): Promise<Omit<PeriodicReport, 'overdueRotations' | 'detector'>> {
  const earlier = {
    since: new Date(Math.max(0, 2 * Date.parse(period.since) - Date.parse(period.until))).toISOString(),
    until: period.since,
  };
  const changes = (await changesOf(logs, { since: earlier.since })).filter(
    ({ outcome }) => outcome === 'done',
  );
  const [current, before] = [await summarize(logs, period, changes), await summarize(logs, earlier, changes)];
  const edges = async (oldestFirst: boolean) => {
    const pages = await Promise.all(logs.map(({ log }) => firstEntries(log, {}, { oldestFirst, limit: 1 })));
    return pages.flatMap(({ entries }) => entries.map(({ entry }) => entry.time)).sort();
  };
  const [[begins], ends] = [await edges(true), (await edges(false)).at(-1)];
  const startsAfter = ({ since }: ClosedPeriod): string[] =>
    begins === undefined
      ? ['the log has no entries that you can read']
      : begins > since
        ? [`the log begins on ${formatTime(begins)}`]
        : [];
  const gaps = await gapsOf(logs, period);
  // A gap of both periods, such as a scope, still allows a comparison of the visible parts.
  const missing = [...startsAfter(earlier), ...(await gapsOf(logs, earlier, false))];
  return {
    ...current,
    generatedAt: new Date().toISOString(),
    gaps,
    notes: [
      ...startsAfter(period).map((text) => `The figures cover less than the period: ${text}.`),
      // A broker logs every query, so only a copy can end early.
      ...(ends !== undefined && ends < period.until
        ? [`The last entry that you can read is from ${formatTime(ends)}.`]
        : []),
    ],
    previous: { ...earlier, totals: missing.length > 0 ? null : before.totals, gaps: missing },
  };
}

async function summarize(
  logs: readonly NamedLog[],
  period: ClosedPeriod,
  changes: readonly Change[],
): Promise<PeriodSummary> {
  const { groups } = await countAcrossLogs(logs, { ...USES, ...period }, ['workload', 'key']);
  const sum = (rows: readonly { readonly count: number }[]) =>
    rows.reduce((all, { count }) => all + count, 0);
  const rank = (column: number): Ranked[] =>
    [...Map.groupBy(groups, ({ values }) => values[column]!)]
      .map(([name, rows]) => ({ name, count: sum(rows) }))
      .filter(({ name }) => name !== '')
      .sort((one, other) => other.count - one.count);
  const workloads = rank(0);
  const refused = await refusals(logs, period);
  const findings = await findingsOf(logs, changes, period);
  const accessChanges = changes.filter(
    (one) => one.time >= period.since && one.time < period.until && isAccessChange(one),
  );
  const totals = {
    uses: sum(groups),
    workloads: workloads.filter(({ name }) => name !== 'lastmile').length,
    refused: sum(refused),
    findings: findings.length,
    accessChanges: accessChanges.length,
  };
  return { ...period, totals, workloads, keys: rank(1), refused, findings, accessChanges };
}

/** The broker also logs an activation when it starts with the same policy. */
function isAccessChange({ kind, operation, detail }: Change): boolean {
  if (kind === 'policy') return operation === 'activate' && detail['before'] !== detail['after'];
  return (
    kind === 'freeze' ||
    kind === 'unfreeze' ||
    operation === 'Admin.SetTenantPolicy' ||
    operation === 'Admin.ReloadConfiguration'
  );
}

async function refusals(logs: readonly NamedLog[], period: ClosedPeriod): Promise<Refusal[]> {
  const rows = new Map<string, Refusal>();
  for (const { origin, log } of logs) {
    const add = (values: readonly string[], count: number, leaf: number): void => {
      const [workload = '', operation = '', key = '', reason = ''] = values;
      const id = JSON.stringify([origin, values]);
      const known = rows.get(id) ?? { count: 0, leaf };
      const latest = { ...(logs.length > 1 && { origin }), leaf: Math.max(known.leaf, leaf) };
      rows.set(id, { workload, operation, key, reason, count: known.count + count, ...latest });
    };
    const { groups } = await countAll(log, { ...REFUSED, ...period }, [
      'workload',
      'operation',
      'key',
      'reason',
    ]);
    for (const { values, count, lastLeaf } of groups) add(values, count, lastLeaf);
    for await (const { entry } of allEntries(log, { kind: 'refusals', ...period }))
      add(
        [entry.subject, entry.operation, entry.key ?? '', entry.reason ?? ''],
        Number(entry.detail?.['count']) || 0,
        entry.leaf,
      );
  }
  return [...rows.values()]
    .filter(({ operation }) => !PROBES.includes(operation))
    .sort((one, other) => other.count - one.count);
}

/** Returns the key uses of all logs over time. */
export async function usesOverTime(logs: readonly NamedLog[], period: ClosedPeriod): Promise<Timeline> {
  const each = await Promise.all(logs.map(async ({ log }) => (await activity(log, {}, period)).timeline));
  const intervals = each[0]!.intervals.map(({ start }, i) => ({
    start,
    values: [each.reduce((sum, one) => sum + one.intervals[i]!.values[0]!, 0)],
  }));
  return { ...each[0]!, series: [{ name: 'Uses' }], intervals };
}
