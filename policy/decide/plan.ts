/** Precomputes the rules for one identity, key, operation and algorithm, and evaluates them for each request. */

import type { Allowance, Decision, DryRunOutcome, Guard } from '../decision.ts';
import { featureToClose, NO_PROOF } from '../rule/identity-terms.ts';
import { isForEmergencies, overrides } from '../terms/emergency.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { closedWindows } from './closed-windows.ts';
import { type CompiledRule, denyRuleMatches } from './compiled-rule.ts';

/** Maximum length of `Decision.missing`. `explain` reports every reason. */
const MAX_MISSING = 3;

/** Either a constant decision, or the rules that must be evaluated for each request. */
export type Plan =
  | { readonly decision: Decision }
  | {
      readonly decision: undefined;
      /** Deny rules, which may depend on the time or the request. */
      readonly denies: readonly CompiledRule[];
      /** In the order of `Decision.alternatives`. */
      readonly allows: readonly CompiledRule[];
    };

export function makePlan(rules: readonly CompiledRule[], defaultDeny: Decision): Plan {
  const denies = rules.filter(({ effect }) => effect === 'deny');
  const allows = rules.filter(({ effect }) => effect === 'allow');
  const [first] = allows;
  const unconditionalDeny = denies.find(({ dynamic }) => dynamic === undefined);
  if (unconditionalDeny !== undefined && denies.every(({ dynamic }) => dynamic === undefined))
    return unconditionalDeny;
  if (first === undefined && denies.length === 0) return { decision: defaultDeny };
  const isObserved = allows.some(({ dynamic }) => dynamic?.observeUntil !== undefined);
  if (first !== undefined && first.dynamic === undefined && denies.length === 0 && !isObserved) return first;
  return { decision: undefined, denies, allows };
}

export function evaluatePlan(
  { denies, allows }: Plan & { readonly decision: undefined },
  context: EvaluationContext,
  defaultDeny: Decision,
): Decision {
  const denying = denies.filter((deny) => denyRuleMatches(deny, context));
  const alternatives: Allowance[] = [];
  const observed: DryRunOutcome[] = [];
  for (const rule of notDenied(allows, denying)) {
    const { dynamic } = rule;
    const guards: Guard[] = [];
    const isObserving = dynamic?.isDryRunActive(context) === true;
    const gaps = dynamic?.gaps(context, guards, isObserving) ?? [];
    if (isObserving) observed.push({ rule: rule.id, missing: gaps, limits: dynamic.limits });
    else if (gaps.length > 0) continue;
    alternatives.push({
      rule: rule.id,
      limits: isObserving ? [] : (dynamic?.limits ?? []),
      guards,
      ...(dynamic?.quorum === undefined ? {} : { quorum: dynamic.quorum }),
      ...(dynamic?.isEmergency && dynamic.quorum === undefined && { isBreakGlass: true }),
      isOpenAt: (now, clockDoubtMs) => {
        const then = context.at(now, clockDoubtMs);
        if (denies.some((deny) => !overrides(rule, deny) && denyRuleMatches(deny, then))) return false;
        if (dynamic === undefined) return true;
        return isObserving ? dynamic.isDryRunActive(then) : dynamic.stillMatches(then);
      },
    });
  }
  const [first] = alternatives;
  if (first === undefined) return denialOf(allows, denying, context, defaultDeny);
  return {
    effect: 'allow',
    rule: first.rule,
    policyHash: defaultDeny.policyHash,
    alternatives,
    ...(observed.length === 0 ? {} : { observed }),
    ...(context.decisionInputs?.isEmergency && {
      emergencyDenial: emergencyDenial(allows, denying, context, defaultDeny),
    }),
  };
}

/** The caller sees this if the ordinary rules that match then lack an approval or capacity. */
function emergencyDenial(
  allows: readonly CompiledRule[],
  denying: readonly CompiledRule[],
  context: EvaluationContext,
  defaultDeny: Decision,
): Decision | undefined {
  const rules = allows.filter(({ dynamic }) => dynamic?.isEmergency);
  const denial = denialOf(rules, denying, context, defaultDeny);
  return denial.missing === undefined && denial.closedWindows === undefined ? undefined : denial;
}

/** Returns the allow rules that override all of the matching deny rules. */
function notDenied(
  allows: readonly CompiledRule[],
  denying: readonly CompiledRule[],
): readonly CompiledRule[] {
  if (denying.length === 0) return allows;
  return allows.filter((rule) => denying.every((deny) => overrides(rule, deny)));
}

function denialOf(
  allows: readonly CompiledRule[],
  denying: readonly CompiledRule[],
  context: EvaluationContext,
  defaultDeny: Decision,
): Decision {
  const deciding = denying.find(({ dynamic }) => !dynamic?.exceptsEmergency) ?? denying[0];
  const denial = advisedDenial(notDenied(allows, denying), context, deciding?.decision ?? defaultDeny);
  const closed = closedWindows(advisedRules(allows, context), denying, context);
  return closed.length === 0 ? denial : { ...denial, closedWindows: closed.slice(0, MAX_MISSING) };
}

/** An ordinary caller must not be steered towards break-glass access. */
function advisedRules(
  allows: readonly CompiledRule[],
  { decisionInputs }: EvaluationContext,
): CompiledRule[] {
  return allows.filter(({ dynamic }) => decisionInputs?.isEmergency || !isForEmergencies(dynamic));
}

/** Returns the denial, with the terms of the allow rules that the caller could meet. */
function advisedDenial(
  allows: readonly CompiledRule[],
  context: EvaluationContext,
  denial: Decision,
): Decision {
  const gaps = advisedRules(allows, context).flatMap(
    ({ id, dynamic }) => dynamic?.advice(context).map((gap) => ({ id, gap, dynamic })) ?? [],
  );
  // The SDK then retries with a proof, so the denial that it reports has only the remaining causes.
  const lacksProof = allows.some(({ dynamic }) => dynamic?.callerGaps(context).includes(NO_PROOF));
  if (gaps.length === 0) return lacksProof ? { ...denial, lacksProof } : denial;
  // Put a missing proof first, so that truncation never drops it.
  gaps.sort((a, b) => Number(b.gap === NO_PROOF) - Number(a.gap === NO_PROOF));
  const shown = gaps.slice(0, MAX_MISSING);
  const missing = shown.map(({ id, gap }) => `rule ${id}: ${gap}`);
  const [exceededMaxAge] = shown.flatMap(({ gap, dynamic }) => dynamic.exceededMaxAge(gap, context) ?? []);
  const needs = [...new Set(shown.flatMap(({ gap }) => featureToClose(gap) ?? []))];
  return { ...denial, missing, lacksProof, exceededMaxAge, needs: needs.length > 0 ? needs : undefined };
}
