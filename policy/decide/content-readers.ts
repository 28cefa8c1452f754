/** Finds the parts of a typed request's content that each rule reads. The request's audit entry holds those parts. */

import { ITEMS, presenceAt, valueAt } from '../condition/content-reads.ts';
import { contentReadsOf } from '../condition/expression.ts';
import type { ContentRead, ContentReader } from '../decision.ts';
import { CONSTRAINT_KEY, FACTS_TYPE, type Operation } from '../operations.ts';
import { excludesContent } from '../rule/content-names.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { expressionsOf } from '../terms/expressions.ts';
import type { DynamicParts } from '../terms/term.ts';
import type { CompiledRule } from './compiled-rule.ts';
import { excludesAlgorithm, excludesTime } from './cover.ts';

const readsByRule = new WeakMap<DynamicParts, Map<Operation, readonly ContentRead[]>>();

/** @param rules the rules for the request's workload and key */
export function contentReadersOf(
  rules: readonly CompiledRule[],
  context: EvaluationContext,
): ContentReader[] {
  const { operation, algorithm } = context.query;
  const readers: ContentReader[] = [];
  for (const { id, operations, algorithms, loaded } of rules) {
    const parts = loaded.dynamic;
    if (parts === undefined || !operations.includes(operation)) continue;
    if (excludesAlgorithm(algorithms, algorithm)) continue;
    const reads = readsByRule
      .getOrInsertComputed(parts, () => new Map())
      .getOrInsertComputed(operation, () => readsOf(parts, operation));
    const { limits, guards } = parts;
    readers.push({
      rule: id,
      reads,
      mayApply: mayApply(parts, context),
      counters: guards.length === 0 ? limits : [...limits, ...guards],
    });
  }
  return readers;
}

function readsOf(parts: DynamicParts, operation: Operation): ContentRead[] {
  const type = FACTS_TYPE[operation];
  const constraint = CONSTRAINT_KEY[operation];
  if (type === undefined || constraint === undefined) return [];
  const { jwt, dsse } = parts.typed;
  const expressions = expressionsOf(parts).filter((text) => text !== '');
  const reads = expressions.flatMap((text) => contentReadsOf(text, type));
  // The constraints that are not named below read only fixed fields, which every entry with facts holds.
  if (parts.typed[constraint] !== undefined) reads.push(presenceAt([]));
  // Once each listed claim is known to be present or absent, any other claim fails the list, whatever its name.
  if (type === 'jwt') reads.push(...(jwt?.claims ?? []).map((name) => presenceAt([name])));
  if (type === 'dsse' && dsse?.subjects !== undefined) reads.push(valueAt(['subjects', ITEMS, 'name']));
  return reads;
}

/** Uses only the fields that every entry holds, so that a replay gets the same answer as the request did. */
function mayApply({ schedule, observeUntil, typed }: DynamicParts, context: EvaluationContext): boolean {
  // A dry run lifts the rule's dates.
  if (observeUntil === undefined && excludesTime(schedule, context)) return false;
  const lists = typed.dsse ? { ...typed, dsse: { ...typed.dsse, subjects: undefined } } : typed;
  return !excludesContent(lists, context.decisionInputs?.typed);
}
