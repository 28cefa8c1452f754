/** Stores the usage of budgets (lifetime limits, and each period of a calendar limit), with one row per subject. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { CalendarBudgets } from './calendar-budgets.ts';

/** Budgets are reserved through `Claim`s, not through this port. */
export type BudgetStore = Port<Pick<BudgetRows, 'used' | 'all' | 'raise'>>;

export interface BudgetUse {
  readonly counter: string;
  readonly subject: string;
  readonly amount: number;
}

export interface BudgetClaim extends BudgetUse {
  readonly kind: 'budget';
  /** The most that the subject may use. */
  readonly max: number;
  readonly maxSubjects: number;
}

/** The `maxSubjects` of a claim whose owner bounds the subjects. Its cost does not depend on their number. */
export const ANY_SUBJECTS: number = Number.MAX_SAFE_INTEGER;

export class BudgetRows {
  readonly #store: StateStore;
  readonly #calendars: CalendarBudgets;

  constructor(store: StateStore) {
    this.#store = store;
    this.#calendars = new CalendarBudgets(store);
  }

  /** Returns undefined if the subject has never used this budget. */
  used(counter: string, subject: string): number | undefined {
    const row = this.#store
      .sql('SELECT used FROM limit_budget WHERE counter = ? AND subject = ?')
      .get(counter, subject);
    return row === undefined ? undefined : (row as { used: number }).used;
  }

  all(): BudgetUse[] {
    return this.#store
      .sql('SELECT counter, subject, used FROM limit_budget')
      .all()
      .map((row) => ({
        counter: String(row.counter),
        subject: String(row.subject),
        amount: Number(row.used),
      }));
  }

  /** Reserves the claim in the caller's transaction. Returns the reason for a refusal, or undefined on success. */
  take(claim: BudgetClaim): 'used-up' | 'too-many-subjects' | undefined {
    const { counter, subject, amount, max, maxSubjects } = claim;
    if (this.#store.sql('SELECT 1 FROM limit_spent WHERE counter = ?').get(counter) !== undefined)
      return 'used-up';
    const used = this.used(counter, subject);
    if (used === undefined && maxSubjects !== ANY_SUBJECTS && this.#subjects(counter) >= maxSubjects)
      return 'too-many-subjects';
    if ((used ?? 0) + amount > max) return 'used-up';
    if (amount === 0) return undefined;
    this.#add(claim);
    this.#calendars.closeBefore(counter);
    return undefined;
  }

  /** Marks the budget as permanently exhausted for all subjects, even if `max` is raised. */
  spend(counter: string): void {
    this.#store.sql('INSERT INTO limit_spent VALUES (?) ON CONFLICT DO NOTHING').run(counter);
  }

  giveBack({ counter, subject, amount, maxSubjects }: BudgetClaim): void {
    this.#add({ counter, subject, amount: -amount });
    // No outcome depends on such a row, so a replica of an older version may keep it.
    if (maxSubjects === ANY_SUBJECTS)
      this.#store
        .sql('DELETE FROM limit_budget WHERE counter = ? AND subject = ? AND used = 0')
        .run(counter, subject);
  }

  #add({ counter, subject, amount }: BudgetUse): void {
    this.#store
      .sql(
        `INSERT INTO limit_budget (counter, subject, used) VALUES (?, ?, max(0, ?))
         ON CONFLICT DO UPDATE SET used = max(0, used + ?)`,
      )
      .run(counter, subject, amount, amount);
  }

  #subjects(counter: string): number {
    const row = this.#store
      .sql('SELECT count(*) AS subjects FROM limit_budget WHERE counter = ?')
      .get(counter);
    return (row as { subjects: number }).subjects;
  }

  /** Raises the stored usage to these totals, and never lowers it. Returns the number of rows changed. */
  raise(totals: Iterable<BudgetUse>): number {
    return this.#store.transaction(() => {
      let raised = 0;
      for (const { counter, subject, amount } of totals) {
        const { changes } = this.#store
          .sql(
            `INSERT INTO limit_budget (counter, subject, used) VALUES (?, ?, ?)
             ON CONFLICT DO UPDATE SET used = excluded.used WHERE used < excluded.used`,
          )
          .run(counter, subject, amount);
        raised += Number(changes);
      }
      return raised;
    });
  }
}
