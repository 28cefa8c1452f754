/** Warns when freezes leave too few approvers for a quorum, since requests would expire without explanation. */

import type { PolicySet } from '../../../policy/decision.ts';
import type { Approver } from '../../../policy/quorum.ts';
import { branchesOf, nearestBranch, seatCount } from '../../../policy/rule/seats.ts';
import { type CommandLine, lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Freezes } from '../../state/freezes.ts';

const MAX_LISTED = 8;
const RUNBOOK = 'docs/runbooks/approver-keys-lost.md';

type FreezeCheck = Freezes['isApproverFrozen'];

export function quorumAlarms(
  policy: Pick<PolicySet, 'quorums' | 'approvers' | 'groupMembers'>,
  isFrozen: FreezeCheck,
): Alarm[] {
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
    if (left.lacking <= tally(able).lacking) return [];
    return { rule, text: `${rule} (${left.text})`, frozen: able.filter(isFrozen) };
  });
  if (short.length === 0) return [];
  const shown = short.slice(0, MAX_LISTED).map(({ text }) => text);
  const rest = short.length > MAX_LISTED ? ` and ${short.length - MAX_LISTED} more` : '';
  const summary = `so many approvers are frozen that no quorum is left for: ${shown.join(', ')}${rest}`;
  const approvers = [...new Set(short.flatMap(({ frozen }) => frozen))].slice(0, MAX_LISTED);
  const remedy: Remedy = [
    { page: RUNBOOK, when: "an approver's key is lost or stolen" },
    ...approvers.map((approver) => ({
      command: unfreezeCommand(approver, isFrozen),
      when: 'the reason for the freeze has ended',
    })),
  ];
  const about = short.map(({ rule }) => rule);
  return [alarm('quorum-frozen', { about, summary, remedy })];
}

/** A freeze of an approver's SPIFFE ID stops their votes too. */
function unfreezeCommand({ id, spiffeId }: Approver, isFrozen: FreezeCheck): CommandLine {
  if (spiffeId === undefined || isFrozen({ id })) return lastmileLine`unfreeze approver ${id} --reason '…'`;
  return lastmileLine`unfreeze workload ${spiffeId} --reason '…'`;
}
