/** Finds the rules whose open requests and unused approvals a policy change voids, because their `authority` changes. */

import { authorityOf } from '../decide/authority.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { type Pattern, patternsOverlap } from '../rule/pattern.ts';
import { isTyped } from './restrictive-change.ts';
import { sampleNames } from './sample-names.ts';

export function voidedRules(before: LoadedPolicy, after: LoadedPolicy): string[] {
  const next = authorities(after);
  return [...authorities(before)].filter(([id, text]) => text !== next.get(id)).map(([id]) => id);
}

/** Maps each rule with a quorum to a text that changes with the authority of any request under it. */
function authorities(policy: LoadedPolicy): Map<string, string> {
  const overlap = (a: readonly Pattern[], b: readonly Pattern[]): boolean =>
    a.some((one) => b.some((other) => patternsOverlap(one, other)));
  const own = (rule: LoadedRule): string => {
    const key = rule.keys
      .flatMap((one) => sampleNames(one, new Set()).map((name) => name.join('/')))
      .sort()[0];
    return authorityOf({ ...policy, rules: [rule] }, rule.id, '', key ?? '');
  };
  const denies = policy.rules
    .filter(({ effect }) => effect === 'deny')
    .map((one) => ({ ...one, text: own(one) }));
  const typedKeys = policy.rules
    .filter((one) => one.effect === 'allow' && isTyped(one))
    .flatMap(({ keys }) => keys);
  const found = new Map<string, string>();
  for (const rule of policy.rules.filter(({ dynamic }) => dynamic?.quorum)) {
    const related = [
      ...denies.filter(
        (one) =>
          overlap(one.workloads, rule.workloads) && (rule.keys.length === 0 || overlap(one.keys, rule.keys)),
      ),
      ...typedKeys.filter((key) => rule.operations.includes('sign') && overlap([key], rule.keys)),
    ];
    found.set(rule.id, [own(rule), ...new Set(related.map(({ text }) => text).sort())].join());
  }
  for (const { id } of [...policy.lifecycle, ...(policy.governance ? [{ id: GOVERNANCE_RULE }] : [])])
    found.set(id, authorityOf(policy, id, '', ''));
  return found;
}
