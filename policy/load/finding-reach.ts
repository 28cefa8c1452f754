/** Tells whether a change extends a tolerated finding to more requests, although its rules keep their ids. */

import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import type { Finding } from '../source/finding.ts';
import type { LoadedRule } from './load-rule.ts';

type RulesById = ReadonlyMap<string, LoadedRule>;

/** True if an allow rule that the finding names has gained a workload or a key that its other rule, if any, may match. */
export function reachesFurther({ id }: Finding, before: RulesById, after: RulesById): boolean {
  // A finding names at most two rules. What follows them, such as a term's name, may equal a rule's id by chance.
  const names = id.slice(1, 3).filter((name) => before.has(name) && after.has(name));
  const old = names.flatMap((name) => before.get(name) ?? []);
  const next = names.flatMap((name) => after.get(name) ?? []);
  return sharesNewName('keys', old, next) || sharesNewName('workloads', old, next);
}

function sharesNewName(
  field: 'keys' | 'workloads',
  old: readonly LoadedRule[],
  next: readonly LoadedRule[],
): boolean {
  return next.some((rule, i) => {
    // A wider deny rule allows nothing more.
    if (rule.effect === 'deny') return false;
    const earlier = old[i]?.[field] ?? [];
    const texts = new Set(earlier.map(({ text }) => text));
    const wasCovered = (one: Pattern) =>
      texts.has(one.text) || earlier.some((was) => patternCovers(was, one));
    // An added pattern is harmless if another of the rules matches only names in it that this rule had already.
    const isHarmless = (added: Pattern) =>
      next.some(
        (other) =>
          other !== rule && other[field].every((one) => !patternsOverlap(one, added) || wasCovered(one)),
      );
    return rule[field].some((pattern) => !wasCovered(pattern) && !isHarmless(pattern));
  });
}
