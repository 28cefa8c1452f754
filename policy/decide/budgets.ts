/** Collects a policy's lifetime and calendar budgets. */

import type { Budget } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { limitName } from '../rule/describe-limit.ts';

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
    notBefore: Math.min(...budget.rules.map(({ dynamic }) => dynamic?.schedule.notBefore ?? 0)),
  }));
}
