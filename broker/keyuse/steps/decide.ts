/** Evaluates the policy for a use. It sees the key's name only, and never looks the key up. */

import { canonicalAlgorithmName } from '../../../hsm-adapters/algorithms.ts';
import { rulesOf } from '../../../policy/decide/delegation.ts';
import type { ContentRead, Decision, DecisionInputs, KeyUseQuery } from '../../../policy/decision.ts';
import { describeRuleDenial } from '../../../policy/replay/explain.ts';
import { denied } from '../../common/errors/failure.ts';
import { staleReplicaFailure } from '../../state/cluster/freshness.ts';
import { type Permitted, type RefusalHandler, Refused, throwRefusal, type Use } from '../use.ts';
import type { StepParts } from './parts.ts';

const MAX_MISSING_LENGTH = 200;

/** Passes a denial to `onRefusal`. @throws Refused */
export function decide(parts: StepParts, use: Use, onRefusal: RefusalHandler = throwRefusal): Decision {
  const decision = evaluate(parts, use, use.decisionInputs, parts.freshness?.ageMs());
  if (decision.effect === 'deny') onRefusal(refusalOf(parts, use, decision));
  return decision;
}

function refusalOf(parts: StepParts, use: Use, denial: Decision): Refused {
  const ifFresh = decisionIfFresh(parts, use, use.decisionInputs);
  if (ifFresh !== undefined) return new Refused(use, staleReplicaFailure(), ifFresh);
  const missing = denial.missing?.map((words) => words.slice(0, MAX_MISSING_LENGTH));
  const operatorDetail = describeRuleDenial(denial.rule, denial.missing);
  return new Refused(use, denied({ ...denial, missing }), denial, missing && { missing }, operatorDetail);
}

/** Without `viewAgeMs`, the rules' `freshness` counts as met. */
export function evaluate(
  parts: StepParts,
  use: Omit<Use, 'call'>,
  decisionInputs: DecisionInputs,
  viewAgeMs?: number,
): Decision {
  return parts.policy().decide(queryOf(parts, use, decisionInputs, viewAgeMs));
}

/** Returns what the rules that could apply to the use read of its typed content. Its entry holds those parts. */
export function contentReadBy(parts: StepParts, use: Use): readonly ContentRead[] {
  if (use.decisionInputs.typed === undefined) return [];
  const all: ContentRead[] = [];
  for (const { reads, mayApply } of parts.policy().contentReaders(queryOf(parts, use, use.decisionInputs))) {
    if (mayApply) all.push(...reads);
  }
  return all;
}

/** False for a request that is audited under another name, such as a lookup, because no rule decides it. */
export function isDeniedOnlyByAddress(parts: StepParts, use: Use): boolean {
  if (use.recordedAs !== undefined) return false;
  return parts.policy().isDeniedOnlyByAddress(queryOf(parts, use, use.decisionInputs));
}

/** Returns the closed time windows that a denial would name if the rules that match the use were frozen. */
export function closedWindowsOfOtherRules(parts: StepParts, permitted: Permitted): readonly string[] {
  const matching = permitted.decision.alternatives?.flatMap(rulesOf) ?? [];
  const frozenRules = new Set([...parts.freezes.rules, ...matching]);
  const query = queryOf(parts, permitted, permitted.decisionInputs);
  return parts.policy().decide({ ...query, frozenRules }).closedWindows ?? [];
}

function queryOf(
  { freezes }: StepParts,
  { caller, operation, key, algorithm }: Omit<Use, 'call'>,
  decisionInputs: DecisionInputs,
  viewAgeMs?: number,
): KeyUseQuery {
  return {
    spiffeId: caller.identity.spiffeId.id,
    operation,
    key,
    algorithm: canonicalAlgorithmName(algorithm),
    decisionInputs,
    frozenRules: freezes.rules,
    viewAgeMs,
  };
}

/**
 * Returns the decision if a denied request would pass without the rules' `freshness`. The caller then gets a
 * stale-replica error instead of a denial, because another broker may be able to serve it.
 */
export function decisionIfFresh(parts: StepParts, use: Use, inputs: DecisionInputs): Decision | undefined {
  if (parts.freshness === undefined) return undefined;
  const decision = evaluate(parts, use, inputs);
  return decision.effect === 'allow' ? decision : undefined;
}
