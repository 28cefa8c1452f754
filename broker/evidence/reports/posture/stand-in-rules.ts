/** Recognises the copy of a rule that serves for the rest of a period whose count was lost, as in a restore. */

import { isDeepStrictEqual } from 'node:util';
import { periodOf } from '../../../../policy/counting/calendar-period.ts';
import type { Limit } from '../../../../policy/decision.ts';
import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { isMap, type PolicyText } from '../../../../policy/load/policy-text.ts';

/** Blanks for the fields in which a copy, and the rule that it stands in for, may differ from the baseline. */
const COPIED = { id: '', description: '', limits: '', 'not-after': '' };
const POSTPONED = { description: '', 'not-before': '' };

/**
 * Returns a test for the ids of the rules that allow some access. It passes if only stand-ins add to their limits.
 * @param losses when budgets were exhausted because their counts were lost, in Unix milliseconds
 */
export function standInTest(
  before: PolicyText,
  after: PolicyText,
  losses: readonly number[],
): (ids: readonly string[]) => boolean {
  const standIns = standInRules(before, after, losses);
  return (ids) => {
    if (!ids.some((id) => standIns.has(id))) return false;
    return ids.every((id) => standIns.has(id) || isAtMostPostponed(before, after, id));
  };
}

function isAtMostPostponed(before: PolicyText, after: PolicyText, id: string): boolean {
  const old = before.loaded.rules.find((rule) => rule.id === id);
  const next = after.loaded.rules.find((rule) => rule.id === id);
  if (old === undefined || next === undefined) return false;
  if ((next.dynamic?.schedule.notBefore ?? 0) < (old.dynamic?.schedule.notBefore ?? 0)) return false;
  if (!isDeepStrictEqual(old.dynamic?.limits, next.dynamic?.limits)) return false;
  return isDeepStrictEqual(termsOf(before, old, POSTPONED), termsOf(after, next, POSTPONED));
}

/** Returns the ids of the new rules that spend only what a rule of the baseline could not. */
function standInRules(before: PolicyText, after: PolicyText, losses: readonly number[]): Set<string> {
  const known = new Set(before.loaded.rules.map(({ id }) => id));
  const replacements = new Map<string, string>();
  const found = new Set<string>();
  for (const copy of after.loaded.rules) {
    const notAfter = copy.dynamic?.schedule.notAfter;
    if (notAfter === undefined || known.has(copy.id)) continue;
    // The copy's guards have a history only if it came in the change that postponed the original.
    if (copy.dynamic?.guards.length !== 0) continue;
    const terms = termsOf(after, copy, COPIED);
    const original = before.loaded.rules.find((rule) =>
      isDeepStrictEqual(termsOf(before, rule, COPIED), terms),
    );
    if (notAfter > (original?.dynamic?.schedule.notAfter ?? notAfter)) continue;
    const limits = original?.dynamic?.limits ?? [];
    const isLost = ({ calendar }: Limit): boolean =>
      calendar !== undefined && losses.some((at) => notAfter <= periodOf(calendar, at).endsAt);
    if (!limits.some(isLost)) continue;
    const isKept = (limit: Limit, index: number): boolean => {
      const next = copy.dynamic?.limits[index];
      if (next === undefined || !mayReplace(limit, next, isLost(limit))) return false;
      // Two replacements of one counter would add up.
      return replacements.getOrInsert(limit.id, next.id) === next.id;
    };
    if (limits.every(isKept)) found.add(copy.id);
  }
  return found;
}

function termsOf({ document: { rules } }: PolicyText, { index, id }: LoadedRule, blanks: object): unknown {
  const written: unknown = Array.isArray(rules) ? rules[index] : undefined;
  return isMap(written) ? { ...written, ...blanks } : id;
}

function mayReplace(limit: Limit, next: Limit, isLost: boolean): boolean {
  const kindOf = (one: Limit) => ({ ...one, id: '', name: '', max: 0, epoch: 0 });
  if (!isDeepStrictEqual(kindOf(limit), kindOf(next))) return false;
  if (next.max > limit.max) return false;
  if (isLost || next.id === limit.id) return true;
  // Other rules go on spending a named limit.
  if (limit.name !== undefined) return false;
  return limit.perMs !== undefined || limit.calendar !== undefined;
}
