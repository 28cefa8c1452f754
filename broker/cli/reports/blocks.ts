/** Builds the parts that the incident report and the periodic report share. */

import { commandName } from '../../common/command-hint.ts';
import type { Citation } from '../../incident/impact/report.ts';
import type { Block, Inline } from '../document/document.ts';
import { formatCount } from '../document/format.ts';

export const code = (text: string): Inline => ({ text, code: true });

export function cited({ origin, leaf }: Pick<Citation, 'origin' | 'leaf'>): Inline {
  return origin ? [`${origin} `, { leaf }] : { leaf };
}

/** Shows at most `limit` rows, and says how many it omits. */
export function tableOf<Row>(
  columns: readonly string[],
  rows: readonly Row[],
  cells: (row: Row) => readonly Inline[],
  empty: string,
  limit = 100,
): Block[] {
  const table: Block = { type: 'table', columns, rows: rows.slice(0, limit).map(cells), empty };
  const omitted = `${formatCount(rows.length - limit)} more are not shown. The JSON format has all.`;
  return rows.length > limit ? [table, { type: 'text', text: omitted }] : [table];
}

/** Formats a duration in its two largest units, such as `3 min 20 s`. */
export function formatElapsed(ms: number): string {
  if (ms < 1000) return `${ms} ms`;
  const parts = [
    [ms / 86_400_000, 'd'],
    [(ms / 3_600_000) % 24, 'h'],
    [(ms / 60_000) % 60, 'min'],
    [(ms / 1000) % 60, 's'],
  ] as const;
  const largest = parts.findIndex(([amount]) => amount >= 1);
  return parts
    .slice(largest, largest + 2)
    .flatMap(([amount, unit]) => (amount >= 1 ? `${Math.floor(amount)} ${unit}` : []))
    .join(' ');
}

export const CITATION_NOTE: string = `A number after # is an audit entry, which ${commandName('audit show')} prints and proves.`;
