/** Finds the quorums from which a change removes the last spare approver. */

import { quorumsOf } from '../decide/rule-quorum.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { Quorum } from '../quorum.ts';
import { branchesOf, seatCount } from '../rule/seats.ts';

const MAX_NAMED_RULES = 3;

/** Returns one sentence for each set of seats that all of its remaining voters must now fill. */
export function unanimityWarnings(before: LoadedPolicy, after: LoadedPolicy): string[] {
  const rulesByChange = new Map<string, Set<string>>();
  const old = new Map(quorumsOf(before).map(({ rule, quorum }) => [rule, quorum]));
  for (const { rule, quorum } of quorumsOf(after)) {
    const was = old.get(rule);
    if (was === undefined) continue;
    for (const { approvals, groups } of seatSets(quorum)) {
      const left = voterCount(after, groups, quorum);
      if (left > approvals) continue;
      const former = voterCount(before, groups, was);
      if (former <= left) continue;
      const change = `${approvals} of ${former} becomes ${approvals} of ${left} in ${groups.join(' and ')}`;
      rulesByChange.getOrInsertComputed(change, () => new Set()).add(rule);
    }
  }
  return [...rulesByChange].map(
    ([change, rules]) =>
      `${change}, so nobody can stand in for an absent approver under ${namesOf([...rules])}`,
  );
}

/** Returns each part of the quorum, and each branch as a whole, because its parts may share members. */
function seatSets(quorum: Quorum): { approvals: number; groups: readonly string[] }[] {
  return branchesOf(quorum).flatMap((branch) => [
    ...branch,
    { approvals: seatCount(branch), groups: [...new Set(branch.flatMap(({ groups }) => groups))] },
  ]);
}

/** Counts the members who have a key that the quorum accepts. */
function voterCount(policy: LoadedPolicy, groups: readonly string[], { methods }: Quorum): number {
  const members = new Set(groups.flatMap((group) => policy.groups.get(group) ?? []));
  const voters = policy.approvers.filter(({ id }) => members.has(id));
  return voters.filter(({ keys }) => keys.some(({ method }) => methods.includes(method))).length;
}

function namesOf(rules: readonly string[]): string {
  const named = rules.slice(0, MAX_NAMED_RULES).join(', ');
  return rules.length > MAX_NAMED_RULES ? `${named} and ${rules.length - MAX_NAMED_RULES} more` : named;
}
