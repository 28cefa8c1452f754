/**
 * Tracks the periods of calendar limits among the budgets. Each period is a budget named `LIMIT@PERIOD`. It is open
 * while it has rows in `limit_budget`, and closed once it is in `limit_spent`.
 */

import { periodCounter } from '../../../policy/counting/calendar-period.ts';
import type { Tables } from './tables.ts';

/** The closed periods that are stored for each limit. Once there are that many, all earlier ones count as closed too. */
export const KEPT_CLOSED_PERIODS = 100;

const PERIOD_COUNTER = /^(.+)@(\d{4}(?:-Q[1-4]|-\d\d|-\d\d-\d\d)?)$/;
/** Sorts after the name of every period. */
const AFTER_ALL = '~';

export class CalendarBudgets {
  readonly #store: Tables;

  constructor(store: Tables) {
    this.#store = store;
  }

  /** Returns the names of a limit's open periods, oldest first. There is one, unless a clock was wrong. */
  open(limitId: string): string[] {
    return this.#withRows(limitId, AFTER_ALL).filter((period) => !this.#isSpent(limitId, period));
  }

  isClosed(limitId: string, period: string): boolean {
    if (this.#isSpent(limitId, period)) return true;
    const oldest = this.#oldestKept(limitId);
    return oldest !== undefined && periodCounter(limitId, period) < oldest;
  }

  /** False for the counter of any other kind of budget. */
  isClosedCounter(counter: string): boolean {
    const [, limitId, period] = PERIOD_COUNTER.exec(counter) ?? [];
    return limitId !== undefined && period !== undefined && this.isClosed(limitId, period);
  }

  /** Returns the latest open or closed period before `period`. */
  latestBefore(limitId: string, period: string): string | undefined {
    const prefix = periodCounter(limitId, '');
    const row = this.#store
      .sql(
        `SELECT max(counter) AS counter FROM (
           SELECT max(counter) AS counter FROM limit_budget WHERE counter > ?1 AND counter < ?2
           UNION ALL SELECT max(counter) FROM limit_spent WHERE counter > ?1 AND counter < ?2)`,
      )
      .get(prefix, prefix + period);
    return typeof row?.['counter'] === 'string' ? row['counter'].slice(prefix.length) : undefined;
  }

  /** Closes the periods before the counter's and deletes their usage, in the caller's transaction. */
  closeBefore(counter: string): void {
    const [, limitId, period] = PERIOD_COUNTER.exec(counter) ?? [];
    if (limitId === undefined || period === undefined) return;
    const prefix = periodCounter(limitId, '');
    for (const earlier of this.#withRows(limitId, period)) {
      this.#store.sql('INSERT INTO limit_spent VALUES (?) ON CONFLICT DO NOTHING').run(prefix + earlier);
      this.#store.sql('DELETE FROM limit_budget WHERE counter = ?').run(prefix + earlier);
      this.#store
        .sql('DELETE FROM limit_spent WHERE counter > ? AND counter < ?')
        .run(prefix, this.#oldestKept(limitId) ?? prefix);
    }
  }

  /** Returns the periods before `end` that have usage. It seeks to each one, so the number of subjects is irrelevant. */
  #withRows(limitId: string, end: string): string[] {
    const prefix = periodCounter(limitId, '');
    const next = this.#store.sql(
      'SELECT counter FROM limit_budget WHERE counter > ? AND counter < ? ORDER BY counter LIMIT 1',
    );
    const periods: string[] = [];
    for (;;) {
      const row = next.get(prefix + (periods.at(-1) ?? ''), prefix + end);
      if (row === undefined) return periods;
      periods.push(String(row['counter']).slice(prefix.length));
    }
  }

  #isSpent(limitId: string, period: string): boolean {
    const row = this.#store
      .sql('SELECT 1 FROM limit_spent WHERE counter = ?')
      .get(periodCounter(limitId, period));
    return row !== undefined;
  }

  /** Returns the counter of the oldest closed period to keep, or undefined if there is room for more. */
  #oldestKept(limitId: string): string | undefined {
    const row = this.#store
      .sql(
        'SELECT counter FROM limit_spent WHERE counter > ? AND counter < ? ORDER BY counter DESC LIMIT 1 OFFSET ?',
      )
      .get(periodCounter(limitId, ''), periodCounter(limitId, AFTER_ALL), KEPT_CLOSED_PERIODS - 1);
    return row && String(row['counter']);
  }
}
