/** Finds the quorum that a policy asks for under the name of a rule. */

import type { LoadedPolicy } from '../load/load.ts';
import type { Governance, Quorum } from '../quorum.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';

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
