/** Selects rows of a block, and derives their days and hours. */

import type { DigestDimension, Dimension } from '../dimensions.ts';
import { BLOCK_ROWS, type Block, type Column, ColumnBuilder } from './block.ts';

/** One byte per row, 1 if the row is selected. */
export type Mask = Uint8Array;

export const PERIODS = { day: { ms: 86_400_000, length: 10 }, hour: { ms: 3_600_000, length: 13 } } as const;

export function rowsOf(mask: Mask): Uint16Array {
  const rows = new Uint16Array(BLOCK_ROWS);
  let count = 0;
  for (let row = 0; row < BLOCK_ROWS; row++) {
    rows[count] = row;
    count += mask[row]!;
  }
  return rows.subarray(0, count);
}

export function isDigest(dimension: Dimension): dimension is DigestDimension {
  return dimension === 'input' || dimension === 'output';
}

export function isPeriod(dimension: Dimension): dimension is keyof typeof PERIODS {
  return dimension === 'day' || dimension === 'hour';
}

export function allRowsOf({ sums }: Block): Mask {
  return new Uint8Array(BLOCK_ROWS).fill(1, 0, sums?.count.length);
}

export function periodColumn(block: Block, period: keyof typeof PERIODS, mask: Mask): Column {
  const { ms, length } = PERIODS[period];
  const column = new ColumnBuilder();
  const times = block.times();
  for (const row of rowsOf(mask)) column.add(row, Math.floor(times[row]! / ms));
  const values = column.values.map((n) => n && new Date(Number(n) * ms).toISOString().slice(0, length));
  return { codes: column.codes, parents: column.parents, values };
}
