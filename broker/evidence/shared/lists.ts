/** Describes the lists of an answer, and shortens lists of names for a sentence. */

import type { Text } from '../../common/advice.ts';

export interface ScreenList {
  readonly title: string;
  /** Most urgent first. The command of a `commandStep` gets its own lines. */
  readonly items: readonly Text[];
  /** How many items are shown even on a full screen. By default, one. */
  readonly least?: number;
}

export const FEW = 3;

/** Names the first few distinct values, as in `a, b, c and 12 more`. @param total their number, if `names` has only some */
export function someOf(names: Iterable<string>, most: number = FEW, total?: number): string {
  const all = [...new Set(names)];
  const shown = all.slice(0, most);
  const rest = (total ?? all.length) - shown.length;
  return rest > 0 ? `${shown.join(', ')} and ${rest} more` : shown.join(', ');
}

/** Groups rows into items such as `canary (12)`, largest first. A row without a count is one. */
export function tally<Row extends object>(rows: readonly Row[], nameOf: (row: Row) => string): string[] {
  const countOf = (row: Row): number => ('count' in row ? Number(row.count) : 1);
  return [...Map.groupBy(rows, nameOf)]
    .map(([name, own]) => ({ name, count: own.reduce((sum, row) => sum + countOf(row), 0) }))
    .sort((a, b) => b.count - a.count)
    .map(({ name, count }) => `${name} (${count.toLocaleString('en-US')})`);
}
