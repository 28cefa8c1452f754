/** Collects a policy's lifetime and calendar budgets. */

import type { Budget } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { limitName } from '../rule/describe-limit.ts';
import { isForEmergencies } from '../terms/emergency.ts';

/** Returns each budget once, however many rules share it. */
export function budgetsOfRules(rules: readonly LoadedRule[]): Budget[] {
  const budgets = new Map<string, Pick<Budget, 'name' | 'limit'> & { readonly rules: LoadedRule[] }>();
  for (const rule of rules) {
    for (const limit of rule.dynamic?.limits ?? []) {
      if (limit.perMs !== undefined) continue;
      const budget = budgets.getOrInsert(limit.id, { name: limitName(limit), limit, rules: [] });
      if (rule.dynamic?.observeUntil === undefined) budget.rules.push(rule);
    }
  }
  return [...budgets.values()].map((budget) => ({
    ...budget,
    notBefore: earliestStart(budget.rules),
    emergencyNotBefore: earliestStart(budget.rules.filter(({ dynamic }) => isForEmergencies(dynamic))),
  }));
}

function earliestStart(rules: readonly LoadedRule[]): number {
  return Math.min(...rules.map(({ dynamic }) => dynamic?.schedule.notBefore ?? 0));
}
