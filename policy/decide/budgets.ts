/** Collects a policy's limits, each with the rules that enforce it. */

import type { Budget } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { limitName } from '../rule/describe-limit.ts';
import { isForEmergencies } from '../terms/emergency.ts';

/** Returns each budget once, however many rules share it. */
export function budgetsOfRules(rules: readonly LoadedRule[]): Budget[] {
  const all = limitsOfRules(rules, ({ dynamic }) => dynamic?.observeUntil === undefined);
  return all.filter(({ limit }) => limit.perMs === undefined);
}

/** A dry run enforces its limits once it has ended, and an expired rule enforces none. */
export function limitsEnforcedAt(rules: readonly LoadedRule[], now: number): Budget[] {
  const isEnforced = ({ dynamic }: LoadedRule): boolean =>
    (dynamic?.observeUntil ?? 0) <= now && now < (dynamic?.schedule.notAfter ?? Number.POSITIVE_INFINITY);
  return limitsOfRules(rules, isEnforced).filter((one) => one.rules.length > 0);
}

function limitsOfRules(rules: readonly LoadedRule[], isEnforced: (rule: LoadedRule) => boolean): Budget[] {
  const budgets = new Map<string, Pick<Budget, 'name' | 'limit'> & { readonly rules: LoadedRule[] }>();
  for (const rule of rules) {
    for (const limit of rule.dynamic?.limits ?? []) {
      const budget = budgets.getOrInsert(limit.id, { name: limitName(limit), limit, rules: [] });
      if (isEnforced(rule)) budget.rules.push(rule);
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
