/** Looks up the quorums that a policy requires. */

import type { PolicySet } from '../decision.ts';
import { INHERITS_FROM } from '../load/lifecycle-guards.ts';
import type { LoadedPolicy } from '../load/load.ts';
import { canonical } from '../names/canonical.ts';
import { isKeyName } from '../names/key-name.ts';
import type { Governance, Quorum } from '../quorum.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { matchesPattern } from '../rule/pattern.ts';
import { isIdOf } from '../tenant.ts';
import { json } from '../terms/sorted.ts';

/** Expresses `governance` as an ordinary quorum that approves exactly one change, once. */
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

/** Returns who must vote on a change of a rule with this quorum. Its grants, claims and emergencies do not apply. */
function votersOf({
  approvals,
  groups,
  all,
  any,
  waitMs,
  withinMs,
  methods,
  withoutPresence,
}: Quorum): Quorum {
  const seats = { approvals, groups, ...(all && { all }), ...(any && { any }) };
  const times = { withinMs, ...(waitMs !== undefined && { waitMs }) };
  return { ...governanceQuorum({ ...seats, ...times, methods }), withoutPresence };
}

/** Returns the first of the rules that have the same voters. */
export function withDistinctVoters<Rule extends { readonly quorum: Quorum }>(rules: readonly Rule[]): Rule[] {
  const alike = Map.groupBy(rules, ({ quorum }) => canonical(json(votersOf(quorum))));
  return [...alike.values()].flatMap((same) => same.slice(0, 1));
}

/**
 * Returns the quorum of one request for a change that weakens these rules. Unlike `jointQuorum`, it counts a vote in
 * each quorum, because two rules with the same approvers would otherwise need more people than there are.
 */
export function quorumForWeakening(rules: readonly { readonly quorum: Quorum }[]): Quorum | undefined {
  const each = withDistinctVoters(rules).map(({ quorum }) => votersOf(quorum));
  if (each.length <= 1) return each[0];
  const waitMs = Math.max(...each.map((one) => one.waitMs ?? 0));
  const votingMs = Math.min(...each.map((one) => one.withinMs - (one.waitMs ?? 0)));
  const terms = governanceQuorum({
    approvals: Math.max(...each.map(({ approvals }) => approvals)),
    groups: [...new Set(each.flatMap(({ groups }) => groups))],
    methods: [...new Set(each.flatMap(({ methods }) => methods))],
    withinMs: votingMs + waitMs,
    ...(waitMs > 0 && { waitMs }),
  });
  return { ...terms, each, withoutPresence: each.every(({ withoutPresence }) => withoutPresence) };
}

/** Returns the quorum of a rule, a `lifecycle` rule or `governance` by its id, or undefined if it has none. */
export function quorumOfRule(
  { rules, lifecycle, governance }: Pick<LoadedPolicy, 'rules' | 'lifecycle' | 'governance'>,
  rule: string,
): Quorum | undefined {
  if (rule === GOVERNANCE_RULE) return governance === undefined ? undefined : governanceQuorum(governance);
  return (
    lifecycle.find(({ id }) => id === rule)?.quorum ?? rules.find(({ id }) => id === rule)?.dynamic?.quorum
  );
}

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
    // A malformed name is rejected later. Until then it matches all platform rules, so it cannot bypass approval.
    if (!isKeyName(key)) return !tenants.some((tenant) => isIdOf(tenant, id));
    return keys === undefined || keys.some((one) => matchesPattern(one, key.split('/')));
  });
  return found === undefined ? undefined : { rule: found.id, quorum: found.quorum };
}

/** Returns the `lifecycle` rule that a method needs, or several if its steps need different approvers. */
export function requiredApprovalRules(
  policy: PolicySet,
  method: string,
  key: string,
): readonly NonNullable<ReturnType<PolicySet['lifecycleQuorum']>>[] {
  const isPlatformRule = ({ rule }: { readonly rule: string }) =>
    !policy.ownership.tenants.some((tenant) => isIdOf(tenant, rule));
  const named = policy.lifecycleQuorum(method, key);
  if (named !== undefined && isPlatformRule(named)) return [named];
  const all = (INHERITS_FROM[method] ?? []).flatMap((parent) => requiredApprovalRules(policy, parent, key));
  const inherited = [...new Map(all.map((one) => [one.rule, one])).values()];
  if (named === undefined) return inherited;
  // A tenant cannot replace the platform's approvers by naming a method that inherits the platform's rule.
  return inherited.some(isPlatformRule) ? inherited.filter(isPlatformRule) : [named];
}
