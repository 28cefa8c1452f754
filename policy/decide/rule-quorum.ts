/** Finds the quorum that a policy asks for under the name of a rule. */

import type { PolicySet } from '../decision.ts';
import type { LoadedPolicy } from '../load/load.ts';
import { isKeyName } from '../names/key-name.ts';
import type { Governance, Quorum } from '../quorum.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { matchesPattern } from '../rule/pattern.ts';
import { isIdOf } from '../tenant.ts';

/** What governance asks for, as a quorum like others: one use, of exactly this change. */
export function governanceQuorum(governance: Governance): Quorum {
  return {
    ...governance,
    uses: 1,
    blind: false,
    withoutPresence: false,
    covers: 'act',
    emergency: false,
  };
}

/** What a policy asks for under this name: that of a rule, of a rule of `lifecycle`, or `governance`. Undefined: nothing. */
export function quorumOfRule(
  { rules, lifecycle, governance }: Pick<LoadedPolicy, 'rules' | 'lifecycle' | 'governance'>,
  rule: string,
): Quorum | undefined {
  if (rule === GOVERNANCE_RULE) return governance === undefined ? undefined : governanceQuorum(governance);
  return (
    lifecycle.find(({ id }) => id === rule)?.quorum ?? rules.find(({ id }) => id === rule)?.dynamic?.quorum
  );
}

/** All that a policy asks for, each with the name that `quorumOfRule` knows it by. */
export function quorumsOf({
  rules,
  lifecycle,
  governance,
}: Pick<LoadedPolicy, 'rules' | 'lifecycle' | 'governance'>): { rule: string; quorum: Quorum }[] {
  return [
    ...(governance === undefined ? [] : [{ rule: GOVERNANCE_RULE, quorum: governanceQuorum(governance) }]),
    ...lifecycle.map(({ id, quorum }) => ({ rule: id, quorum })),
    ...rules.flatMap(({ id, dynamic }) =>
      dynamic?.quorum === undefined ? [] : { rule: id, quorum: dynamic.quorum },
    ),
  ];
}

export function lifecycleQuorumOf(
  { lifecycle, tenants }: Pick<LoadedPolicy, 'lifecycle' | 'tenants'>,
  method: string,
  key: string,
): ReturnType<PolicySet['lifecycleQuorum']> {
  const found = lifecycle.find(({ id, methods, keys }) => {
    if (!methods.some((one) => one === method)) return false;
    // A name that cannot be one is refused later: here it must not get around anything, nor is it any tenant's business.
    if (!isKeyName(key)) return !tenants.some((tenant) => isIdOf(tenant, id));
    return keys === undefined || keys.some((one) => matchesPattern(one, key.split('/')));
  });
  return found === undefined ? undefined : { rule: found.id, quorum: found.quorum };
}
