/**
 * Decides whether a request is one that an allow rule is about, whether or not it meets the rule's terms. Only the
 * rule's dates, algorithms, condition and lists of names can exclude a request. Evidence, an address, a context or a
 * lifetime cannot, or a caller could escape a quorum by failing one of them. Any doubt counts as covered.
 */

import { canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import { differsForRaw } from '../load/raw-decryption.ts';
import { excludesContent } from '../rule/content-names.ts';
import { isPossiblyOpen } from '../rule/windows.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { type CompiledRule, KNOWN_ALGORITHMS } from './compiled-rule.ts';

/** The rule must apply to the request's workload and key, and hold for its operation. */
export function covers(
  { operations, algorithms, dynamic, loaded }: CompiledRule,
  context: EvaluationContext,
): boolean {
  const { query, decisionInputs, maxUncertaintyMs } = context;
  if (excludesAlgorithm(algorithms, canonicalAlgorithmName(query.algorithm))) return false;
  if (dynamic === undefined || decisionInputs === undefined) return true;
  const dates = { ...dynamic.schedule, windows: [] };
  const hasDates = (dates.notBefore ?? dates.notAfter) !== undefined;
  const { now, clockDoubtMs } = decisionInputs;
  if (hasDates && !isPossiblyOpen(dates, now, clockDoubtMs, maxUncertaintyMs)) return false;
  if (excludesContent(dynamic.typed, decisionInputs.typed)) return false;
  if (!operations.includes(query.operation) && differsForRaw(loaded.dynamic?.when ?? '')) return true;
  return !dynamic.isConditionFalse(context);
}

function excludesAlgorithm(algorithms: readonly string[] | undefined, algorithm: string): boolean {
  if (algorithms === undefined || algorithms.includes(algorithm)) return false;
  return algorithm !== '' && KNOWN_ALGORITHMS.has(algorithm);
}
