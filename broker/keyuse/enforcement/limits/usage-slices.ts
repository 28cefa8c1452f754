/** Sums what entries consumed into the rows of the usage index. */

import type { LoggedCharge } from './charges.ts';

// A window is kept in so many slices: a slice counts whole until its last use is old enough.
const SLICES = 64;

interface Row {
  readonly counter: string;
  readonly subject: string;
  readonly perMs: number;
  readonly slice: number;
  startMs: number;
  lastMs: number;
  amount: number;
}

/** A row for each slice of each window, without what no window reaches any more: most of what short ones count. */
export function sliced(
  usages: readonly { readonly timeMs: number; readonly charges: readonly LoggedCharge[] }[],
  nowMs: number,
): Iterable<Row> {
  const rows = new Map<string, Row>();
  for (const { timeMs, charges } of usages) {
    const time = Math.ceil(timeMs);
    for (const { counter, subject, amount, perMs = 0 } of charges) {
      if (perMs > 0 && time + perMs <= nowMs) continue;
      const slice = perMs === 0 ? 0 : Math.floor(time / Math.max(1, Math.floor(perMs / SLICES)));
      const name = `${perMs} ${slice} ${counter}\n${subject}`;
      const row = rows.get(name);
      if (row === undefined) {
        rows.set(name, { counter, subject, perMs, slice, startMs: time, lastMs: time, amount });
      } else {
        row.startMs = Math.min(row.startMs, time);
        row.lastMs = Math.max(row.lastMs, time);
        row.amount += amount;
      }
    }
  }
  return rows.values();
}
