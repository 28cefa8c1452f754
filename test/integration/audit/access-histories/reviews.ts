/** Puts the record and the answers of `audit access-review` into one shape, so that they can be compared. */

import {
  type Access,
  APP_KEY,
  HUMANS,
  isApproverFrozen,
  isFrozen,
  LOGINS,
  laptopOf,
  type Quorum,
  votersOf,
} from './record.ts';

const line = (...parts: unknown[]): string => parts.filter(Boolean).join(' ');

const rolesOf = ({ administrators, policy }: Access) => Object.entries({ administrators, ...policy.roles });
const quorumsOf = ({ policy: { release, governance } }: Access): [string, Quorum][] =>
  Object.entries(governance ? { release, governance } : { release });
const isStopped = (access: Access, rule: string, id: string): boolean =>
  isFrozen(access, id) || access.frozen.includes(`rule ${rule}`);
const ableVoters = (access: Access, quorum: Quorum): string[] =>
  votersOf(access.policy, quorum).filter((id) => !isApproverFrozen(access, id));

export function recordedReview(access: Access): string[] {
  const { administrators, policy, frozen } = access;
  const lines = frozen.map((what) => line('freeze', what));
  for (const [role, members] of rolesOf(access))
    for (const id of members) lines.push(line('role', role, id, isFrozen(access, id) && 'frozen'));
  for (const [rule, quorum] of quorumsOf(access)) {
    const voters = votersOf(policy, quorum);
    const able = ableVoters(access, quorum);
    lines.push(line('quorum', rule, able.length < quorum.approvals && 'cannot be met'));
    for (const id of voters) lines.push(line('vote', rule, id, !able.includes(id) && 'frozen'));
  }
  for (const [rule, signers] of Object.entries(policy.signers))
    for (const id of signers) lines.push(line('signs', id, rule));
  for (const [id, { holder, isLinked }] of Object.entries(policy.approvers))
    if (isLinked && administrators.includes(LOGINS[holder])) lines.push(line('both', id, LOGINS[holder]));
  return lines.sort();
}

export function shownReview({ frozen, roles, approvals, unused, used, approvingAdministrators }): string[] {
  const lines = frozen.map(({ kind, subject }) => line('freeze', kind, subject));
  for (const { role, holders } of roles)
    for (const one of holders)
      lines.push(line('role', role, one.identity, one.frozen.length > 0 && 'frozen'));
  for (const { rule, approvers, canBeMet } of approvals) {
    lines.push(line('quorum', rule, !canBeMet && 'cannot be met'));
    for (const one of approvers) lines.push(line('vote', rule, one.id, one.isFrozen && 'frozen'));
  }
  for (const { workload, key, rules } of [...unused, ...used])
    if (key === APP_KEY) for (const rule of rules) lines.push(line('signs', workload, rule));
  for (const one of approvingAdministrators) lines.push(line('both', one.approver, one.administrator));
  return lines.sort();
}

/** Returns the powers that each name of a person must show. */
export function recordedPowers(access: Access): { name: string; powers: string[] }[] {
  const { policy } = access;
  const powersOf = (ids: readonly string[], approver?: string): string[] => {
    const lines = approver === undefined ? [] : [line('approver', approver)];
    for (const id of ids) {
      for (const [role, members] of rolesOf(access))
        if (members.includes(id)) lines.push(line('role', role, id, isFrozen(access, id) && 'stopped'));
      for (const [rule, signers] of Object.entries(policy.signers)) {
        if (!signers.includes(id)) continue;
        lines.push(
          line(rule === 'hotfix' ? 'emergency' : 'rule', rule, id, isStopped(access, rule, id) && 'stopped'),
        );
      }
    }
    for (const [rule, quorum] of quorumsOf(access)) {
      if (approver === undefined || !votersOf(policy, quorum).includes(approver)) continue;
      const able = ableVoters(access, quorum);
      const hasEffect = able.includes(approver) && able.length >= quorum.approvals;
      lines.push(line('vote', rule, quorum.approvals === 1 && 'alone', !hasEffect && 'stopped'));
    }
    return lines.sort();
  };
  const byName = new Map(HUMANS.map((human) => [LOGINS[human], powersOf([LOGINS[human]])]));
  for (const [approver, { holder, isLinked, hasLaptop }] of Object.entries(policy.approvers)) {
    const ids = [...(isLinked ? [LOGINS[holder]] : []), ...(hasLaptop ? [laptopOf(holder)] : [])];
    for (const name of [approver, ...ids]) byName.set(name, powersOf(ids, approver));
  }
  return [...byName].map(([name, powers]) => ({ name, powers }));
}

export function shownPowers({ isApprover, names, roles, rules, votes }): string[] {
  const stop = ({ stoppedBy }) => stoppedBy.length > 0 && 'stopped';
  // For a former approver, the review also shows the laptop that an earlier policy listed.
  const current = rules.filter(({ isOwn }) => isOwn || isApprover);
  return [
    ...(isApprover ? [line('approver', names.approver)] : []),
    ...roles.map((one) => line('role', one.role, one.identity, stop(one))),
    ...current.map((one) => line(one.isEmergency ? 'emergency' : 'rule', one.rule, one.identity, stop(one))),
    ...votes.map((one) => line('vote', one.rule, one.isEnoughAlone && 'alone', stop(one))),
  ].sort();
}
