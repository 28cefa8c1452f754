/** Warns when freezes leave too few approvers for a quorum, since requests would expire without explanation. */

import type { PolicySet } from '../../../policy/decision.ts';
import type { Approver } from '../../../policy/quorum.ts';
import { branchesOf, nearestBranch, seatCount } from '../../../policy/rule/seats.ts';

const MAX_LISTED = 8;

export function quorumWarnings(
  policy: Pick<PolicySet, 'quorums' | 'approvers' | 'groupMembers'>,
  isFrozen: (approver: Approver) => boolean,
): readonly string[] {
  const short = policy.quorums.flatMap(({ rule, quorum }) => {
    const { groups, methods } = quorum;
    const tally = (people: readonly Approver[]) => {
      const ids = people.map(({ id }) => id);
      const { branch, seated } = nearestBranch(branchesOf(quorum), ids, policy);
      return { lacking: seatCount(branch) - seated.size, text: `${seated.size} of ${seatCount(branch)}` };
    };
    const members = new Set(groups.flatMap((group) => [...policy.groupMembers(group)]));
    const able = [...members]
      .flatMap((id) => policy.approvers.get(id) ?? [])
      .filter((approver) => approver.keys.some(({ method }) => methods.includes(method)));
    const left = tally(able.filter((approver) => !isFrozen(approver)));
    return left.lacking > tally(able).lacking ? `${rule} (${left.text})` : [];
  });
  if (short.length === 0) return [];
  const rest = short.length > MAX_LISTED ? ` and ${short.length - MAX_LISTED} more` : '';
  return [
    `so many approvers are frozen that no quorum is left for: ${short.slice(0, MAX_LISTED).join(', ')}${rest} (docs/runbooks/approver-keys-lost.md)`,
  ];
}
