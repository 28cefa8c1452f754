/** Recognises the deny rules that only keep raw signing off. */

import { type Pattern, patternCovers } from '../rule/pattern.ts';
import type { LoadedRule } from './load-rule.ts';

/** Starts the id of each such rule that `workload remove` generated up to 0.9.0. Stored policies have them. */
const TYPED_ONLY_PREFIX = 'typed-only.';

export function isTypedOnlyRule(rule: LoadedRule): boolean {
  return rule.id.startsWith(TYPED_ONLY_PREFIX) && alwaysDeniesSign(rule);
}

/** True if the rule denies `sign` to its workloads with any algorithm and without conditions. */
function alwaysDeniesSign({ effect, operations, algorithms, dynamic }: LoadedRule): boolean {
  return effect === 'deny' && operations.includes('sign') && !algorithms && !dynamic;
}

/** Returns a test of whether `rules` deny these workloads every `sign` request with the key. It errs towards false. */
export function signDenialTest(
  rules: readonly LoadedRule[],
  key: Pattern,
): (workloads: readonly Pattern[]) => boolean {
  const denied = rules
    .filter((rule) => alwaysDeniesSign(rule) && rule.keys.some((one) => patternCovers(one, key)))
    .flatMap(({ workloads }) => workloads);
  return (workloads) => workloads.every((workload) => denied.some((one) => patternCovers(one, workload)));
}
