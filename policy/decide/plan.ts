/** The rules that concern one identity, key, operation and algorithm, and what they decide of one request. */

import type { Allowance, Decision, Guard, Observation } from '../decision.ts';
import { NO_PROOF } from '../rule/identity-terms.ts';
import { type DecidingRule, isDenied } from './deciding-rule.ts';
import type { RequestView } from './rule-at-moment.ts';

/** Of `Decision.missing`: `explain` has all of it. */
const MAX_MISSING = 3;

/** What is left to decide once identity, key, operation and algorithm are known. */
export type Plan =
  | { readonly decision: Decision }
  | {
      readonly decision: undefined;
      /** Deny rules that look at the moment or the request. */
      readonly denies: readonly DecidingRule[];
      /** In the order of `Decision.alternatives`. */
      readonly allows: readonly DecidingRule[];
    };

export function makePlan(rules: readonly DecidingRule[], defaultDeny: Decision): Plan {
  const denies = rules.filter(({ effect }) => effect === 'deny');
  const allows = rules.filter(({ effect }) => effect === 'allow');
  const [first] = allows;
  const surely = denies.find(({ dynamic }) => dynamic === undefined);
  if (surely !== undefined && denies.every(({ dynamic }) => dynamic === undefined)) return surely;
  if (first === undefined && denies.length === 0) return { decision: defaultDeny };
  const isObserved = allows.some(({ dynamic }) => dynamic?.observeUntil !== undefined);
  if (first !== undefined && first.dynamic === undefined && denies.length === 0 && !isObserved) return first;
  return { decision: undefined, denies, allows };
}

export function decideNow(
  { denies, allows }: Plan & { readonly decision: undefined },
  view: RequestView,
  defaultDeny: Decision,
): Decision {
  for (const deny of denies) if (isDenied(deny, view)) return deny.decision;
  const alternatives: Allowance[] = [];
  const observed: Observation[] = [];
  for (const rule of allows) {
    const { dynamic } = rule;
    const guards: Guard[] = [];
    const isObserving = dynamic?.isObserving(view) === true;
    const gaps = dynamic?.gaps(view, guards, isObserving) ?? [];
    if (isObserving) observed.push({ rule: rule.id, missing: gaps, limits: dynamic.limits });
    else if (gaps.length > 0) continue;
    alternatives.push({
      rule: rule.id,
      limits: isObserving ? [] : (dynamic?.limits ?? []),
      guards,
      ...(dynamic?.quorum === undefined ? {} : { quorum: dynamic.quorum }),
      isOpenAt: (now, clockDoubtMs) => {
        const then = view.at(now, clockDoubtMs);
        if (denies.some((deny) => isDenied(deny, then))) return false;
        if (dynamic === undefined) return true;
        return isObserving ? dynamic.isObserving(then) : dynamic.stillHolds(then);
      },
    });
  }
  const [first] = alternatives;
  if (first === undefined) {
    const gaps = allows.flatMap(
      ({ id, dynamic }) =>
        dynamic?.identityGaps(view.question, view.circumstances).map((gap) => ({ id, gap })) ?? [],
    );
    if (gaps.length === 0) return defaultDeny;
    // A missing proof is never what is cut off.
    gaps.sort((a, b) => Number(b.gap === NO_PROOF) - Number(a.gap === NO_PROOF));
    const missing = gaps.slice(0, MAX_MISSING).map(({ id, gap }) => `rule ${id}: ${gap}`);
    return { ...defaultDeny, missing, lacksProof: gaps[0]?.gap === NO_PROOF };
  }
  return {
    effect: 'allow',
    rule: first.rule,
    policyHash: defaultDeny.policyHash,
    alternatives,
    ...(observed.length === 0 ? {} : { observed }),
  };
}
