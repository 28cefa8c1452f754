/** Precomputes the rules for one identity, key, operation and algorithm, and evaluates them for each request. */

import type { Decision } from '../decision.ts';
import { featureToClose, NO_PROOF } from '../rule/identity-terms.ts';
import { isForEmergencies, overrides } from '../terms/emergency.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { closedWindows } from './closed-windows.ts';
import { type CompiledRule, denyRuleMatches } from './compiled-rule.ts';
import { Matching } from './matching.ts';
import type { Peers } from './peers.ts';

/** Maximum length of `Decision.missing`. `explain` reports every reason. */
const MAX_MISSING = 3;

/** Either a constant decision, or the rules that must be evaluated for each request. */
export type Plan = { readonly decision: Decision } | OpenPlan;

interface OpenPlan {
  readonly decision: undefined;
  /** Deny rules, which may depend on the time or the request. */
  readonly denies: readonly CompiledRule[];
  /** In the order of `Decision.alternatives`. */
  readonly allows: readonly CompiledRule[];
  readonly peers: Peers | undefined;
}

export function makePlan(
  rules: readonly CompiledRule[],
  peers: Peers | undefined,
  defaultDeny: Decision,
): Plan {
  const denies = rules.filter(({ effect }) => effect === 'deny');
  const allows = rules.filter(({ effect }) => effect === 'allow');
  const [first] = allows;
  const unconditionalDeny = denies.find(({ dynamic }) => dynamic === undefined);
  if (unconditionalDeny !== undefined && denies.every(({ dynamic }) => dynamic === undefined))
    return unconditionalDeny;
  if (first === undefined && denies.length === 0) return { decision: defaultDeny };
  if (first !== undefined && first.dynamic === undefined && denies.length === 0 && peers === undefined) {
    return first;
  }
  return { decision: undefined, denies, allows, peers };
}

export function evaluatePlan(plan: OpenPlan, context: EvaluationContext, defaultDeny: Decision): Decision {
  const denying = plan.denies.filter((deny) => denyRuleMatches(deny, context));
  const matching = new Matching(notDenied(plan.allows, denying), plan, context);
  const { alternatives, observed } = matching;
  const [first] = alternatives;
  if (first === undefined) {
    const serving = plan.allows.filter((rule) => matching.modeOf(rule) !== 'records');
    const denial = withObstacles(denialOf(serving, denying, context, defaultDeny), matching);
    return observed.length === 0 ? denial : { ...denial, observed };
  }
  return {
    effect: 'allow',
    rule: first.rule,
    policyHash: defaultDeny.policyHash,
    alternatives,
    ...(observed.length === 0 ? {} : { observed }),
    ...(context.decisionInputs?.isEmergency && {
      emergencyDenial: emergencyDenial(plan.allows, denying, context, defaultDeny),
    }),
  };
}

/** Returns what `explain` needs to say how the rules of a plan affect each other. */
export function matchingOf(plan: Plan, context: EvaluationContext): Matching | undefined {
  if (plan.decision !== undefined || plan.peers === undefined) return undefined;
  return new Matching(plan.allows, plan, context);
}

/** Adds why the rules that match could not serve. A tenant's owners read it, so it hides the ids of the platform. */
function withObstacles(denial: Decision, matching: Matching): Decision {
  const obstacles = matching.obstacles();
  if (obstacles.length === 0) return denial;
  const hidden = matching.platformHolders().map((id) => `rule ${id}:`);
  const anonymous = (text: string): string => {
    const start = hidden.find((one) => text.startsWith(one));
    return start === undefined ? text : `the platform's rule:${text.slice(start.length)}`;
  };
  return {
    ...denial,
    missing: [...(denial.missing ?? []).map(anonymous), ...obstacles].slice(0, MAX_MISSING),
    closedWindows: denial.closedWindows?.map(anonymous),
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
