/** Splits the counts of `audit query` into allowed and denied entries, and formats them. */

import { FAILURE_REASONS } from '../../../audit/query/denials.ts';
import type { Dimension } from '../../../audit/query/dimensions.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { countAll, type Group, type LogQueries, MAX_GROUPINGS } from '../../../audit/query/queries.ts';
import { isRejection } from '../../../audit/query/rejections.ts';
import { csvRecord, json, table } from '../../shared/output.ts';
import type { EntryFormat } from './entry-records.ts';

/** Groups of several logs have no leaf indexes. */
type CountedGroup = Omit<Group, 'firstLeaf' | 'lastLeaf'> & Partial<Group>;
type Row = CountedGroup & {
  allowed: number;
  denied: number;
  /** The rejected ciphertexts among `allowed`, if there are any. */
  readonly rejected?: number;
  readonly internal?: boolean;
};

/** The subject of the entries that the broker writes for itself. */
const BROKER = 'lastmile';

/** The dimensions to count by, so that `rowsOf` can tell allowed, denied and rejected entries apart. */
export function withDecision(by: readonly Dimension[]): readonly Dimension[] {
  const hasRoom = by.filter((name) => name !== 'decision').length < MAX_GROUPINGS;
  const needed: Dimension[] = hasRoom ? ['decision', 'reason'] : ['decision'];
  return [...by, ...needed.filter((name) => !by.includes(name))];
}

/** One row per combination of `by`. Days and hours come in order of time; otherwise the largest count is first. */
export function rowsOf(groups: readonly CountedGroup[], by: readonly Dimension[]): Row[] {
  const decision = withDecision(by).indexOf('decision');
  const reason = withDecision(by).indexOf('reason');
  const workload = by.indexOf('workload');
  const parts = Map.groupBy(groups, ({ values }) => JSON.stringify(values.slice(0, by.length)));
  const rows = [...parts.values()].map((part): Row => {
    const values = part[0]!.values.slice(0, by.length);
    const sum = (wanted: string) =>
      part.reduce((all, group) => all + (group.values[decision] === wanted ? group.count : 0), 0);
    const rejected = part
      .filter((group) => group.values[decision] === 'allow' && isRejection(group.values[reason]))
      .reduce((all, { count }) => all + count, 0);
    const leaves = part.flatMap(({ firstLeaf, lastLeaf }) => [firstLeaf ?? [], lastLeaf ?? []].flat());
    const times = part.flatMap(({ firstAt, lastAt }) => [firstAt, lastAt]).sort();
    return {
      values,
      count: part.reduce((all, { count }) => all + count, 0),
      firstAt: times[0]!,
      lastAt: times.at(-1)!,
      ...(leaves.length > 0 && { firstLeaf: Math.min(...leaves), lastLeaf: Math.max(...leaves) }),
      allowed: sum('allow'),
      denied: sum('deny'),
      ...(rejected > 0 && { rejected }),
      ...(workload >= 0 && { internal: values[workload] === BROKER }),
    };
  });
  return by[0] === 'day' || by[0] === 'hour'
    ? rows.sort((a, b) => a.values[0]!.localeCompare(b.values[0]!) || b.count - a.count)
    : rows.sort((a, b) => b.count - a.count || (a.firstLeaf ?? 0) - (b.firstLeaf ?? 0));
}

/** Explains why `denied` is higher here than in the console and the reports, if it is. */
export async function failuresText(log: LogQueries, filter: Filter, rows: readonly Row[]): Promise<string> {
  if (rows.every(({ denied }) => denied === 0)) return '';
  const { total } = await countAll(log, { allOf: [filter], decision: 'deny', reason: FAILURE_REASONS }, []);
  return total === 0
    ? ''
    : 'denied includes requests that the broker could not serve, such as BUSY, which the console and reports do not count as denials; --count-by reason separates them\n';
}

export function namedRows(rows: readonly Row[], by: readonly Dimension[]): object[] {
  return rows.map(({ values, ...numbers }) => ({
    ...Object.fromEntries(by.map((name, i) => [name, values[i]])),
    ...numbers,
  }));
}

export function countsText(
  rows: readonly Row[],
  by: readonly Dimension[],
  { format, total, hasLeaves }: { format: EntryFormat; total: number; hasLeaves: boolean },
): string {
  if (format === 'jsonl')
    return namedRows(rows, by)
      .map((row) => json(row, 0))
      .join('');
  if (format === 'csv') {
    const leaf = hasLeaves ? (['lastLeaf'] as const) : [];
    const internal = by.includes('workload') ? (['internal'] as const) : [];
    const columns = ['count', 'firstAt', 'lastAt', ...leaf, 'allowed', 'denied', ...internal] as const;
    const records = rows.map((row) => [...row.values, ...columns.map((name) => String(row[name]))]);
    return [[...by, ...columns], ...records].map(csvRecord).join('');
  }
  if (by.length === 0) return `${total}\n`;
  const headings = by.map((name) => name.replace(/[A-Z]/g, ' $&').toUpperCase());
  const hasRejected = rows.some(({ rejected }) => rejected !== undefined);
  return table(
    [
      ...headings,
      'ENTRIES',
      'ALLOWED',
      'DENIED',
      'FIRST',
      'LAST',
      ...(hasLeaves ? ['LAST LEAF'] : []),
      ...(hasRejected ? ['CIPHERTEXTS REJECTED'] : []),
    ],
    rows.map(({ values, internal, count, allowed, denied, firstAt, lastAt, lastLeaf, rejected = 0 }) => [
      ...values.map((value, i) => (internal && by[i] === 'workload' ? `${value} (internal)` : value || '-')),
      count,
      allowed,
      denied,
      firstAt,
      lastAt,
      ...(lastLeaf === undefined ? [] : [lastLeaf]),
      ...(hasRejected ? [rejected] : []),
    ]),
  );
}
