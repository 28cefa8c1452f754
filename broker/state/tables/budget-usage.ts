/** Reads the usage of budgets from the local state or replica, for reports. */

import type { StateStore } from '../sqlite/database.ts';

export interface SubjectUsage {
  readonly subject: string;
  readonly used: number;
}

const PAGE_ROWS = 256;

export class BudgetUsage {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** True if the counter admits nothing, whatever its `max`. */
  isSpent(counter: string): boolean {
    return this.#store.sql('SELECT 1 FROM limit_spent WHERE counter = ?').get(counter) !== undefined;
  }

  /**
   * Yields each subject's total under the counters, in short pages. No statement stays open between them, so the
   * caller may pause.
   */
  *pages(...counters: readonly string[]): Generator<readonly SubjectUsage[]> {
    let from = '';
    for (;;) {
      const totals = new Map<string, number>();
      const all = counters.flatMap((counter) => this.#rowsFrom(counter, from));
      for (const { subject, used } of all) totals.set(subject, used + (totals.get(subject) ?? 0));
      // Each counter has contributed all of its rows among the first ones. Subjects are ASCII, so they sort as in SQL.
      const rows = [...totals].map(([subject, used]) => ({ subject, used }));
      rows.sort((a, b) => (a.subject < b.subject ? -1 : 1));
      yield rows.slice(0, PAGE_ROWS);
      const next = rows[PAGE_ROWS];
      if (next === undefined) return;
      from = next.subject;
    }
  }

  #rowsFrom(counter: string, from: string): SubjectUsage[] {
    return this.#store
      .sql(
        'SELECT subject, used FROM limit_budget WHERE counter = ? AND subject >= ? ORDER BY subject LIMIT ?',
      )
      .all(counter, from, PAGE_ROWS + 1)
      .map((row) => ({ subject: String(row.subject), used: Number(row.used) }));
  }
}
