/** Turns the charges of lifetime and calendar budgets into claims, and the store's refusals into waits. */

import type { BudgetClaim } from '../../../state/tables/budget-rows.ts';
import { type Charge, counterOf } from './charges.ts';

/** A `max` that admits nothing, not even zero bytes. */
const NO_CAPACITY = -1;

export function isBudget({ limit }: Charge): boolean {
  return limit.perMs === undefined;
}

/** Returns the budgets, those that recover last first. The store names the first that refuses, so its wait suffices. */
export function budgetsOf(charges: readonly Charge[]): Charge[] {
  const rank = (charge: Charge): number => budgetWaitMs(charge) ?? Number.MAX_VALUE;
  return charges.filter(isBudget).sort((a, b) => rank(b) - rank(a));
}

/** Returns how long a refused charge must wait, or undefined if waiting cannot help. */
export function budgetWaitMs({ limit, amount, period }: Charge): number | undefined {
  return amount > limit.max ? undefined : period?.waitMs;
}

export function budgetClaim(charge: Charge, maxSubjects: number): BudgetClaim {
  const { limit, subject, amount, period, carried = 0 } = charge;
  const max = period?.isUsable === false ? NO_CAPACITY : Math.max(NO_CAPACITY, limit.max - carried);
  return { kind: 'budget', counter: counterOf(charge), subject, amount, max, maxSubjects };
}
