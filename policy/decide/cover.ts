/**
 * Decides whether a request is one that an allow rule is about, whether or not it meets the rule's terms. Only the
 * rule's dates, algorithms, condition and lists of names can exclude a request. Evidence, an address, a context or a
 * lifetime cannot, or a caller could escape a quorum by failing one of them. Any doubt counts as covered.
 */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import { differsForRaw } from '../load/raw-decryption.ts';
import { excludesContent } from '../rule/content-names.ts';
import { isPossiblyOpen, type Schedule } from '../rule/windows.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { type CompiledRule, KNOWN_ALGORITHMS } from './compiled-rule.ts';

/** The rule must apply to the request's workload and key, and hold for its operation. */
export function covers(
  { operations, algorithms, dynamic, loaded }: CompiledRule,
  context: EvaluationContext,
): boolean {
  const { query, decisionInputs } = context;
  if (excludesAlgorithm(algorithms, query.algorithm)) return false;
  if (dynamic === undefined || decisionInputs === undefined) return true;
  if (excludesTime(dynamic.schedule, context)) return false;
  if (excludesContent(dynamic.typed, decisionInputs.typed)) return false;
  if (!operations.includes(query.operation) && differsForRaw(loaded.dynamic?.when ?? '')) return true;
  return !dynamic.isConditionFalse(context);
}

/** True if the request is certainly outside the rule's dates. */
export function excludesTime(
  schedule: Schedule,
  { decisionInputs, maxUncertaintyMs }: EvaluationContext,
): boolean {
  if (decisionInputs === undefined || (schedule.notBefore ?? schedule.notAfter) === undefined) return false;
  const { now, clockDoubtMs } = decisionInputs;
  return !isPossiblyOpen({ ...schedule, windows: [] }, now, clockDoubtMs, maxUncertaintyMs);
}

export function excludesAlgorithm(algorithms: readonly string[] | undefined, requested: string): boolean {
  const algorithm = canonicalAlgorithmName(requested);
  if (algorithms === undefined || algorithms.includes(algorithm)) return false;
  return algorithm !== '' && KNOWN_ALGORITHMS.has(algorithm);
}
