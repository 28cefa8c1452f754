/** Tells limits and guards which other counters and histories count for them, since a policy change linked them. */

import { periodCounter, periodNamed } from '../../../../policy/counting/calendar-period.ts';
import type { Limit } from '../../../../policy/decision.ts';
import type { CountLink } from '../../../../policy/load/counts.ts';
import type { StateStore } from '../../../state/sqlite/database.ts';
import { BudgetRows } from '../../../state/tables/budget-rows.ts';
import { BudgetUsage } from '../../../state/tables/budget-usage.ts';
import { CountHistoryRows } from '../../../state/tables/count-history.ts';
import type { Charge } from './charges.ts';

const NONE: readonly string[] = [];

/** It keeps each count's links in memory, so that a limit without any costs one query after each policy change. */
export class CarriedCounts {
  readonly #history: CountHistoryRows;
  readonly #budgets: BudgetRows;
  readonly #usage: BudgetUsage;
  readonly #now: () => number;
  readonly #links = new Map<string, readonly CountLink[]>();

  /** @param now returns the clock of the windows */
  constructor(store: StateStore, now: () => number) {
    this.#history = new CountHistoryRows(store);
    this.#budgets = new BudgetRows(store);
    this.#usage = new BudgetUsage(store);
    this.#now = now;
  }

  /** Call it when links may have been added. */
  forget(): void {
    this.#links.clear();
  }

  /** Returns the ids that count for a guard, a lifetime budget or `maxDecryptions`. @throws if the state is unreadable */
  formerIds(id: string): readonly string[] {
    return this.#linkedAfter(id, () => 0);
  }

  /** Returns the other counters that count for a budget. `period` is the name of a calendar limit's period. */
  formerBudgets({ id, calendar }: Limit, period: string | undefined): readonly string[] {
    if (calendar === undefined || period === undefined) return this.formerIds(id);
    const ids = this.#linkedAfter(id, () => periodNamed(calendar, period).startsAt);
    return ids.map((former) => periodCounter(former, period));
  }

  /** Adds what other counters contribute to a charge, which must have its period. @throws if the state is unreadable */
  withCarried(charge: Charge): Charge {
    const { limit, subject, period } = charge;
    if (limit.perMs !== undefined) {
      const formerWindows = this.#linkedAfter(limit.id, this.#now);
      return formerWindows.length === 0 ? charge : { ...charge, formerWindows };
    }
    let carried = 0;
    for (const counter of this.formerBudgets(limit, period?.name)) {
      const isLost = this.#usage.isSpent(counter);
      carried += isLost ? Number.POSITIVE_INFINITY : (this.#budgets.used(counter, subject) ?? 0);
    }
    return carried === 0 ? charge : { ...charge, carried };
  }

  #linkedAfter(id: string, time: () => number): readonly string[] {
    const links = this.#links.getOrInsertComputed(id, () => this.#history.linksTo(id));
    if (links.length === 0) return NONE;
    const after = time();
    return links.filter(({ until }) => until > after).map(({ from }) => from);
  }
}
