/** Answers "who used this key?" on one screen. */

import { conditionsOf, type Filter } from '../../../../audit/query/filter.ts';
import type { Group } from '../../../../audit/query/queries.ts';
import { fittedTable, paragraph } from '../../../shared/layout.ts';

type User = Pick<Group, 'values' | 'count' | 'lastAt'>;

const MAX_ROWS = 20;

/** @param rows by workload and key, with the most uses first */
export function usersSummary(rows: readonly User[], filter: Filter, hasOtherCondition: boolean): string {
  const period = periodText(filter);
  const isNarrowed = hasOtherCondition || conditionsOf(filter).some(({ dimension }) => dimension !== 'key');
  const scope = isNarrowed ? `${period}, among the matching entries` : period;
  if (rows.length === 0) {
    return paragraph('', `No logged use of ${[filter.key ?? 'any key'].flat().join(' or ')}${scope}.`, 2);
  }
  const workloads = counted(new Set(rows.map(({ values }) => values[0])).size, 'workload');
  const keys = [...new Set(rows.map(({ values }) => values[1]))];
  const isOneKey = keys.length === 1;
  const uses = rows.reduce((sum, { count }) => sum + count, 0);
  const used = isOneKey ? keys[0] : counted(keys.length, 'key');
  const conclusion = paragraph('', `${workloads} used ${used} ${counted(uses, 'time')}${scope}.`, 2);
  const names = isOneKey ? ['WORKLOAD'] : ['WORKLOAD', 'KEY'];
  const cells = rows
    .slice(0, MAX_ROWS)
    .map(({ values, count, lastAt }) => [...values.slice(0, names.length), String(count), minuteOf(lastAt)]);
  const more = rows.length > MAX_ROWS ? `  and ${rows.length - MAX_ROWS} more; --details lists them\n` : '';
  return `${conclusion}\n${fittedTable([...names, 'USES', 'LAST USE'], cells)}${more}\n`;
}

function periodText({ since, until }: Filter): string {
  if (since && until) return ` from ${minuteOf(since)} to ${minuteOf(until)}`;
  if (since) return ` since ${minuteOf(since)}`;
  return until ? ` before ${minuteOf(until)}` : '';
}

function minuteOf(time: string): string {
  return time.replace(/T(\d\d:\d\d).*Z$/, ' $1 UTC');
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
