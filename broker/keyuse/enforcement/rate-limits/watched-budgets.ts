/** Selects the budget counters that may raise an alarm. A healthy deployment exhausts the others as a matter of course. */

import { periodOf } from '../../../../policy/counting/calendar-period.ts';
import type { Budget } from '../../../../policy/decision.ts';
import { matchesPattern } from '../../../../policy/rule/pattern.ts';

/** A smaller budget, such as one signature for each key, is meant to be used up. */
const MIN_WATCHED_MAX = 10;

export function isWatchedBudget({ limit, rules }: Budget): boolean {
  return limit.max >= MIN_WATCHED_MAX && rules.length > 0;
}

/**
 * True if the loss of this budget's count would raise the alarm now. An emergency rule's budget does so at any size,
 * because nobody tries that rule before it is needed.
 */
export function isLossWatched(budget: Budget, now: number): boolean {
  const neededFrom = isWatchedBudget(budget) ? budget.notBefore : budget.emergencyNotBefore;
  const { calendar } = budget.limit;
  const recoversAt = calendar === undefined ? Number.POSITIVE_INFINITY : periodOf(calendar, now).endsAt;
  return neededFrom < recoversAt;
}

/**
 * Returns a test for the subjects of a budget's counters. A counter outlives its key and its place in a rule, and then
 * refuses nobody. Workloads that only a wildcard matches come and go, and their quota is there to stop them.
 */
export function watchedSubjects(
  budget: Budget,
  hasActiveVersion: (key: string) => boolean,
): (subject: string) => boolean {
  if (!isWatchedBudget(budget)) return () => false;
  const { limit, rules } = budget;
  const keys = Map.groupBy(
    rules.flatMap((rule) => rule.keys),
    ({ exact, text }) => (exact ? text : '*'),
  );
  const isKey = (key: string): boolean => {
    if (!hasActiveVersion(key)) return false;
    return keys.has(key) || (keys.get('*') ?? []).some((pattern) => matchesPattern(pattern, key.split('/')));
  };
  // The text of a wildcard equals no SPIFFE ID.
  const workloads = new Set(rules.flatMap((rule) => rule.workloads.map(({ text }) => text)));
  switch (limit.by) {
    case 'rule':
    case 'trust-domain':
      return () => true;
    case 'key':
      return isKey;
    case 'workload':
    case 'subject':
      return (subject) => workloads.has(subject);
    case 'workload-and-key':
      return (subject) => {
        const [workload = '', key = ''] = subject.split(' ');
        return workloads.has(workload) && isKey(key);
      };
  }
}
