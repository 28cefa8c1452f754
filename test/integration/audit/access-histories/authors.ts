/** Says, from the record alone, how the report must attribute the changes of a step. */

import { isDeepStrictEqual } from 'node:util';
import type { Step } from './generate.ts';
import { APP_KEY, LOGINS, laptopOf } from './record.ts';

/** @param kind that of the change's audit entry */
export function authorshipOf(step: Step, kind: string) {
  const by = LOGINS[step.by];
  const commanded = { author: by, reason: 'generated' };
  const unapproved = { proposedBy: undefined, approvedBy: [] };
  if (kind.endsWith('freeze')) return { ...commanded, ...unapproved };
  if (step.votes.length > 0)
    return { ...commanded, proposedBy: by, approvedBy: step.votes.map(({ approver }) => approver).sort() };
  if (step.do === 'return') return { ...commanded, ...unapproved };
  if (step.do !== 'edit' && kind === 'policy') return { author: by, reason: reasonOf(step), ...unapproved };
  if (step.do !== 'edit') return { author: `announced by ${by}`, reason: '', ...unapproved };
  return { author: 'unknown', reason: '', ...unapproved };
}

function reasonOf(step: Step): string {
  if (step.do === 'client add') return `add ${LOGINS[step.human]} to the role ${step.role}`;
  if (step.do === 'client remove') return `remove ${step.name}: generated`;
  if (step.do === 'workload add') return `allow the workload ${step.name} to use ${APP_KEY}`;
  return `remove the workload ${step.name}`;
}

/** Returns the names that the policy links to the step's author, before or after it. */
function authorsNames({ by, before, after }: Step): string[] {
  const { person } = before.occupants[by];
  const names = [LOGINS[by]];
  for (const { policy } of [before, after]) {
    for (const [id, entry] of Object.entries(policy.approvers)) {
      if (entry.person !== person || !entry.isLinked) continue;
      // An ID that the step gives to somebody else is no longer the author's.
      if ((after.policy.approvers[id] ?? entry).person === person) names.push(id);
      if (entry.hasLaptop) names.push(laptopOf(by));
    }
  }
  return names;
}

/** Says whether a difference is a grant to oneself. Returns undefined if both answers are defensible. */
export function isSelfGrant(step: Step, { change, kind, name, who }): boolean | undefined {
  if (authorshipOf(step, kind).author === 'unknown') return false;
  const own = authorsNames(step);
  const { before, after } = step;
  switch (kind) {
    case 'administrator':
    case 'role-member':
    case 'group-member':
      return change === 'added' && own.includes(who);
    case 'freeze':
      return change === 'removed' && own.includes(who);
    case 'approver': {
      const keys = [before, after].map(({ policy }) => policy.approvers[name]?.keys);
      return change !== 'removed' && own.includes(name) && !isDeepStrictEqual(keys[0], keys[1]);
    }
    case 'rule':
      // Another rule may have given the author the same already.
      return after.policy.signers[name]?.some((id) => own.includes(id)) ? undefined : false;
    default:
      return false;
  }
}

/** Says whether a difference was approved by whoever gains by it. Returns undefined if both answers are defensible. */
export function isSelfApproved({ votes, after }: Step, { change, kind, name, who }): boolean | undefined {
  if (votes.length === 0) return false;
  const voters = votes.map(({ entry }) => entry);
  if (kind === 'role-member')
    return change === 'added' && voters.some(({ holder, isLinked }) => isLinked && LOGINS[holder] === who);
  if (kind !== 'approver') return undefined;
  return voters.some(({ person }) => person === after.policy.approvers[name]?.person) ? undefined : false;
}
