/** Lets the diff see that a limit which only gets a name keeps its count. See `load/carry.ts`. */

import type { Limit } from '../decision.ts';
import type { ResolvedRule } from './compared-rules.ts';
import type { RuleTerms } from './directions.ts';

/**
 * Returns the terms of `next`, without the names of those limits that can take over the count of an inline limit of
 * `old`. A limit of another rule, or one that was already in use, may have a count of its own.
 */
export function withoutNewLimitNames(old: ResolvedRule, next: ResolvedRule): RuleTerms {
  if (old.rule.id !== next.rule.id || next.newLimits.size === 0) return next.terms;
  const staying = limitsOf(old).filter(({ id }) => limitsOf(next).some((one) => one.id === id));
  const heirs = limitsOf(next).filter((limit) => {
    if (limit.name === undefined || !next.newLimits.has(limit.name)) return false;
    // A limit that stays hands on no count.
    return !staying.some(({ by, perMs }) => by === limit.by && perMs === limit.perMs);
  });
  const terms: RuleTerms = next.terms;
  const limits = terms.limits?.map((limit) => {
    const { name, ...inline } = limit;
    return heirs.some((heir) => heir.name === name) ? inline : limit;
  });
  return { ...terms, limits };
}

function limitsOf({ rule }: ResolvedRule): readonly Limit[] {
  return rule.dynamic?.limits ?? [];
}
