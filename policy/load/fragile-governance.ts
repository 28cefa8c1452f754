/** Refuses a change to `governance` after which the loss of one key would leave nobody able to change the policy. */

import type { Governance } from '../quorum.ts';
import { seatsMet } from '../rule/seats.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { PolicyComparison } from './change.ts';
import type { LoadedPolicy } from './load.ts';

/** Judges both quorums by the new approvers, so that removing a person or a stolen key is never refused. */
export function refuseFragileGovernance({ before, after, report }: PolicyComparison): void {
  const { governance } = after.loaded;
  if (governance === undefined) return;
  const needed = indispensableApprover(governance, after.loaded);
  if (needed === undefined) return;
  const old = before.loaded.governance;
  if (old !== undefined && indispensableApprover(old, after.loaded) !== undefined) return;
  report.refuse(
    ['governance'],
    `if ${quoteSource(needed)} loses their only key, the policy can never change again: give them a second key, or add an approver to the groups of \`governance\``,
  );
}

/** Returns an approver who has one key for the quorum, and without whom the others cannot meet it. */
function indispensableApprover(quorum: Governance, { approvers, groups }: LoadedPolicy): string | undefined {
  const directory = { groupMembers: (group: string) => new Set(groups.get(group)) };
  const members = new Set(quorum.groups.flatMap((group) => groups.get(group) ?? []));
  const voters = approvers
    .map(({ id, keys }) => ({ id, keys: keys.filter(({ method }) => quorum.methods.includes(method)) }))
    .filter(({ id, keys }) => members.has(id) && keys.length > 0);
  const ids = voters.map(({ id }) => id);
  const isNeeded = (id: string): boolean => !seatsMet(quorum, ids.toSpliced(ids.indexOf(id), 1), directory);
  return voters.find(({ id, keys }) => keys.length === 1 && isNeeded(id))?.id;
}
