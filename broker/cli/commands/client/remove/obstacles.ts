/** Finds the reasons why a removal must not start. Each comes with the steps that make it safe. */

import { quorumsOf } from '../../../../../policy/decide/rule-quorum.ts';
import type { LoadedPolicy } from '../../../../../policy/load/load.ts';
import { type Approver, GOVERNANCE_RULE, type Quorum } from '../../../../../policy/quorum.ts';
import { describeBranches } from '../../../../../policy/rule/describe-quorum.ts';
import { branchesOf, type GroupDirectory, isMember, seatsMet } from '../../../../../policy/rule/seats.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import type { Administration } from './administrators.ts';
import type { CurrentAccess } from './current-access.ts';
import type { DepartingPerson } from './departing-person.ts';

export interface Obstacle {
  readonly kind: 'last-administrator' | 'own-identity' | 'role' | 'vote-needed' | 'quorum' | 'files';
  readonly problem: string;
  /** In the order in which to take them. */
  readonly steps: readonly string[];
}

export interface Removal extends CurrentAccess {
  readonly person: DepartingPerson;
  readonly administration: Administration;
  readonly changesPolicy: boolean;
}

const LOST_KEYS = 'docs/runbooks/approver-keys-lost.md';
const MAX_NAMED = 8;

export function obstaclesTo(removal: Removal): Obstacle[] {
  return [lastAdministrator, ownIdentity, missingMethods, neededVote, lostQuorums].flatMap(
    (check) => check(removal) ?? [],
  );
}

/** A frozen administrator does not count, because an earlier removal may have left them in lastmile.yaml. */
function lastAdministrator({ person, administration, frozen }: Removal): Obstacle | undefined {
  const { listed, remaining } = administration;
  if (listed.length === 0) return undefined;
  if (remaining.some((id) => frozen.ofIdentity(id).length === 0)) return undefined;
  return {
    kind: 'last-administrator',
    problem: `${person.name} is the last administrator${remaining.length > 0 ? ' who is not frozen' : ''}`,
    steps: [
      `add another administrator with ${lastmile`client add NAME --role administrators`}, and take any step that it prints`,
      `check that they can connect with ${lastmile`freezes --as NAME`}`,
    ],
  };
}

function ownIdentity({ instance, person }: Removal): Obstacle | undefined {
  const caller = instance.client.spiffeId;
  if (!person.spiffeIds.includes(caller)) return undefined;
  return {
    kind: 'own-identity',
    problem: `you are connected as ${caller}, so the freeze would stop this command half-way`,
    steps: ["select another administrator's or operator's client profile with --as"],
  };
}

function missingMethods(removal: Removal): Obstacle | undefined {
  const { instance, compiled, administration, changesPolicy } = removal;
  const { client, mustPropose, overlay } = instance;
  const needed = ['Admin.Freeze'];
  if (administration.isEdited) needed.push('Admin.DiffConfiguration');
  if (administration.isEdited && !overlay) needed.push('Admin.ReloadConfiguration');
  if (changesPolicy) needed.push('Admin.ProposePolicy');
  if (changesPolicy && !mustPropose) needed.push('Admin.ActivatePolicy');
  const { spiffeId } = client;
  const missing = needed.filter((method) => compiled.decideMethod({ spiffeId, method }).effect === 'deny');
  if (missing.length === 0) return undefined;
  return {
    kind: 'role',
    problem: `no role of ${spiffeId} allows ${missing.join(', ')}`,
    steps: ["select an administrator's client profile with --as"],
  };
}

/** The active policy's `governance` decides on the proposal, and the proposer cannot approve it. */
function neededVote(removal: Removal): Obstacle | undefined {
  const { instance, active, compiled, person, changesPolicy } = removal;
  const quorum = compiled.quorums.find(({ rule }) => rule === GOVERNANCE_RULE)?.quorum;
  if (quorum === undefined || !changesPolicy) return undefined;
  const caller = instance.client.spiffeId;
  const others = othersWhoCanSign(active, person, quorum).filter((one) => !isFrozen(removal, one));
  const voters = others.filter(({ id }) => !compiled.isOwnRequest(id, caller));
  if (isMet(quorum, voters, compiled)) return undefined;

  const needs = `\`governance\` needs ${describeBranches(branchesOf(quorum))}`;
  const own = person.approverIds.filter((id) => isMember(id, quorum, compiled));
  const subject = own.length > 0 ? `the proposal needs ${person.name}'s vote` : 'the proposal cannot pass';
  const problem = `${subject}: ${needs}, and ${whoCanVote(voters)}`;
  if (isMet(quorum, others, compiled)) {
    return {
      kind: 'vote-needed',
      problem: `${problem}, because you cannot approve your own proposal`,
      steps: [
        `select the client profile of an operator who is not an approver with --as; or first add an approver to ${groupsOf(quorum)}`,
      ],
    };
  }
  const frozen = active.approvers.filter(
    (one) => isMember(one.id, quorum, compiled) && isFrozen(removal, one),
  );
  const unfreeze = `check with ${lastmile`freezes`} why ${shortList(frozen.map(({ id }) => id))} cannot vote, and lift a freeze only if that vote can be trusted`;
  const replace = `propose a policy that adds an approver to ${groupsOf(quorum)}, get it approved while ${person.name} can still vote, and activate it; if that is impossible, follow ${LOST_KEYS}`;
  const steps = [...(frozen.length > 0 ? [unfreeze] : []), ...(own.length > 0 ? [replace] : [])];
  return { kind: 'vote-needed', problem, steps };
}

/** Rules that share a quorum share one obstacle. */
function lostQuorums(removal: Removal): Obstacle[] {
  const { draft, person } = removal;
  const groups = new Map([...draft.groups].map(([name, members]) => [name, new Set(members)]));
  const directory: GroupDirectory = { groupMembers: (name) => groups.get(name) ?? new Set() };
  const lost = quorumsOf(draft)
    .filter(({ quorum }) => person.approverIds.some((id) => isMember(id, quorum, directory)))
    .flatMap(({ rule, quorum }) => {
      const loss = lossOf(removal, quorum, directory);
      return loss === undefined ? [] : [{ rule, quorum, loss }];
    });
  return [...Map.groupBy(lost, ({ loss }) => loss)].map(([loss, alike]) => {
    const rules = shortList(alike.map(({ rule }) => rule));
    const theirs = [...draft.groups.keys()]
      .filter((name) => alike.some(({ quorum }) => quorum.groups.includes(name)))
      .filter((name) => person.approverIds.some((id) => directory.groupMembers(name).has(id)));
    const step = `in the policy, add an approver to ${theirs.join(' or ')}, or change the quorum of ${rules}; then activate that policy`;
    return { kind: 'quorum', problem: `the quorum of ${rules} ${loss}`, steps: [step] };
  });
}

function lossOf(removal: Removal, quorum: Quorum, directory: GroupDirectory): string | undefined {
  const { draft, person } = removal;
  const others = othersWhoCanSign(draft, person, quorum);
  const voters = others.filter((one) => !isFrozen(removal, one));
  const branches = branchesOf(quorum);
  if (!isMet(quorum, voters, directory)) {
    const frozen = others.filter((one) => !voters.includes(one)).map(({ id }) => id);
    const why = frozen.length > 0 ? ` (frozen: ${shortList(frozen)})` : '';
    return `needs ${describeBranches(branches)}, and without ${person.name} ${whoCanVote(voters)}${why}`;
  }
  // The policy is invalid unless every branch can be met, and every group has a member.
  const branch = branches.find((one) => !isMet({ ...quorum, any: [one] }, others, directory));
  if (branch !== undefined) return `would lose its alternative of ${describeBranches([branch])}`;
  const isEmptied = (name: string): boolean =>
    [...directory.groupMembers(name)].every((id) => person.approverIds.includes(id));
  const emptied = quorum.groups.find(isEmptied);
  return emptied && `names the group ${emptied}, which would be empty`;
}

function othersWhoCanSign(policy: LoadedPolicy, person: DepartingPerson, quorum: Quorum): Approver[] {
  const members = new Set(quorum.groups.flatMap((name) => policy.groups.get(name) ?? []));
  return policy.approvers
    .filter(({ id }) => members.has(id) && !person.approverIds.includes(id))
    .filter(({ keys }) => keys.some(({ method }) => quorum.methods.includes(method)));
}

function isFrozen({ frozen }: Removal, { id, spiffeId = '' }: Approver): boolean {
  return frozen.has('approver', id) || frozen.ofIdentity(spiffeId).length > 0;
}

function isMet(quorum: Quorum, voters: readonly Approver[], directory: GroupDirectory): boolean {
  const ids = voters.map(({ id }) => id);
  return seatsMet(quorum, ids, directory);
}

function whoCanVote(voters: readonly Approver[]): string {
  return voters.length === 0
    ? 'nobody else can vote'
    : `only ${shortList(voters.map(({ id }) => id))} can vote`;
}

function groupsOf({ groups }: Quorum): string {
  return groups.join(' or ');
}

/** For text only. A policy can have thousands of rules. */
export function shortList(names: readonly string[]): string {
  const more = names.length - MAX_NAMED;
  return `${names.slice(0, MAX_NAMED).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}
