/** Finds the deny rules that may deny less after a change. */

import { implies } from '../condition/implication.ts';
import { canonical } from '../names/canonical.ts';
import { ALWAYS_OPEN, isOpenThroughout } from '../rule/schedule-cover.ts';
import type { Schedule } from '../rule/windows.ts';
import { networkSetOf } from '../terms/networks.ts';
import type { ResolvedRule } from './compared-rules.ts';
import { widenings } from './direction.ts';
import { READ_BY_CONDITION, type RuleTerms } from './directions.ts';
import type { SearchBudget } from './search-budget.ts';

/**
 * Returns the old rules for which no new rules with the same or wider conditions are open throughout. All rules must match the
 * same workload, key, operation and algorithm.
 * @throws BudgetExhausted
 */
export function liftedDenials(
  old: readonly ResolvedRule[],
  next: readonly ResolvedRule[],
  budget: SearchBudget,
): ResolvedRule[] {
  const byConditions = Map.groupBy(next, conditionsText);
  const unchanged = new Set(next.map(wholeText));
  return old.filter((rule) => {
    if (unchanged.has(wholeText(rule))) return false;
    const alike = byConditions.get(conditionsText(rule)) ?? [];
    budget.spend(alike.length);
    const heirs = alike.filter((heir) => coversCondition(heir, rule) && readsSameSettings(rule, heir));
    return !isOpenThroughout(heirs.map(scheduleOf), scheduleOf(rule));
  });
}

/** Leaves out the schedule, `when`, `networks` and `except-emergency`. */
function conditionsText({ rule, written, operation }: ResolvedRule): string {
  const { when, windows, 'not-before': notBefore, 'not-after': notAfter, ...others } = written;
  const { 'except-emergency': exception, networks, ...conditions } = others;
  // A condition sees `decrypt-raw` as `decrypt`, unless its rule lists `decrypt-raw`.
  const seesOperation = when !== undefined && rule.operations.includes(operation);
  return canonical([conditions, seesOperation]);
}

function wholeText(rule: ResolvedRule): string {
  return canonical([
    conditionsText(rule),
    rule.rule.dynamic?.when ?? '',
    rule.rule.dynamic?.exceptsEmergency ?? false,
    rule.rule.dynamic?.networks ?? [],
    scheduleOf(rule),
    settingsReadBy(rule),
  ]);
}

function coversCondition({ rule: heir }: ResolvedRule, { rule }: ResolvedRule): boolean {
  if (heir.dynamic?.exceptsEmergency && !rule.dynamic?.exceptsEmergency) return false;
  if (!coversNetworks(heir.dynamic?.networks, rule.dynamic?.networks)) return false;
  return implies(rule.dynamic?.when ?? '', heir.dynamic?.when ?? '');
}

function coversNetworks(wide: readonly string[] | undefined, narrow: readonly string[] | undefined): boolean {
  if (wide === undefined) return true;
  return narrow !== undefined && networkSetOf(wide).covers(networkSetOf(narrow));
}

function scheduleOf({ rule }: ResolvedRule): Schedule {
  return rule.dynamic?.schedule ?? ALWAYS_OPEN;
}

function settingsReadBy({ terms }: ResolvedRule): RuleTerms['readByCondition'] {
  return (terms as RuleTerms).readByCondition;
}

function readsSameSettings(old: ResolvedRule, next: ResolvedRule): boolean {
  return widenings(READ_BY_CONDITION, settingsReadBy(old), settingsReadBy(next)).length === 0;
}
