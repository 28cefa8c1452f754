/** Draws a history of changes of access from a seed. Each step carries the access that must hold after it. */

import { isDeepStrictEqual } from 'node:util';
import { randomFrom } from '../../../fakes/runner/seed.ts';
import {
  type Access,
  APPROVER_IDS,
  type Approver,
  approverIdOf,
  FIRST,
  GROUPS,
  HUMANS,
  type Human,
  isApproverFrozen,
  isFrozen,
  LOGINS,
  laptopOf,
  type Policy,
  type Quorum,
  ROLES,
  ruleOfWorkload,
  votersOf,
  WORKLOADS,
  workloadId,
} from './record.ts';

export interface Vote {
  readonly approver: string;
  readonly entry: Approver;
  readonly isOnPages: boolean;
}

export type Action =
  /** Writes the files by hand. Under `governance`, the policy is proposed instead. */
  | { readonly do: 'edit'; readonly appliedBy: 'reload' | 'restart' }
  | { readonly do: 'client add'; readonly human: Human; readonly role: string }
  | { readonly do: 'client remove'; readonly name: string }
  | { readonly do: 'workload add' | 'workload remove'; readonly name: string }
  /** Activates the policy that was active before step `to`. */
  | { readonly do: 'return'; readonly to: number }
  | { readonly do: 'freeze' | 'unfreeze'; readonly what: string }
  | { readonly do: 'approve' | 'reject' | 'trespass' }
  | { readonly do: 'sign'; readonly isOnLaptop: boolean; readonly isEmergency: boolean };

export type Step = Action & {
  readonly event: string;
  /** Who runs the commands. The author of an edit by hand stays unknown to the broker. */
  readonly by: Human;
  readonly votes: readonly Vote[];
  readonly before: Access;
  readonly after: Access;
};

type Drawn = Action & Partial<Pick<Step, 'by' | 'votes'>>;

interface Draw {
  /** A copy of the current access, which the event changes. */
  readonly access: Access;
  readonly policy: Policy;
  readonly by: Human;
  readonly steps: readonly Step[];
  /** @throws Impossible if there is no choice */
  pick<T>(choices: readonly T[]): T;
}

/** The event cannot happen now. */
class Impossible extends Error {}

function need(condition: unknown): asserts condition {
  if (!condition) throw new Impossible();
}

const EDIT = { do: 'edit', appliedBy: 'reload' } as const;
const RESTART = { do: 'edit', appliedBy: 'restart' } as const;
/** Eve signs with her login, and a login that uses keys can hold no role. */
const STAFF = HUMANS.filter((human) => human !== 'eve');

const remove = <T>(list: T[], item: T) => list.splice(list.indexOf(item), 1);
const toggle = <T>(list: T[], item: T) => (list.includes(item) ? remove(list, item) : list.push(item));
const outside = (members: readonly string[]) => STAFF.filter((human) => !members.includes(LOGINS[human]));
const inside = (members: readonly string[]) => STAFF.filter((human) => members.includes(LOGINS[human]));
const freeHumans = (policy: Policy) => HUMANS.filter((human) => approverIdOf(policy, human) === undefined);
const freeIds = ({ approvers }: Policy) => APPROVER_IDS.filter((name) => !(name in approvers));
const hasVoted = ({ steps, policy }: Draw, name: string) =>
  steps.some(({ votes }) =>
    votes.some(({ approver, entry }) => approver === name && entry.person === policy.approvers[name].person),
  );
const votedApprovers = (draw: Draw) =>
  Object.keys(draw.policy.approvers).filter((name) => hasVoted(draw, name));

const linkedVoters = (draw: Draw) =>
  votedApprovers(draw).filter((name) => draw.policy.approvers[name].isLinked);

function entryOf({ access, pick }: Draw, holder: Human, isLinked: boolean): Approver {
  return { ...access.occupants[holder], holder, isLinked, hasLaptop: pick([true, false]) };
}

function removeApprover(policy: Policy, name: string): void {
  delete policy.approvers[name];
  for (const group of GROUPS) policy.groups[group] = policy.groups[group].filter((one) => one !== name);
}

/** Gives the seats of an approver to an entry with another ID. */
function replaceApprover({ policy, pick }: Draw, old: string, entry: Approver): Drawn {
  const name = pick(freeIds(policy));
  policy.approvers[name] = entry;
  for (const members of Object.values(policy.groups)) if (members.includes(old)) members.push(name);
  removeApprover(policy, old);
  return EDIT;
}

/** The command takes every name that the policy links, and leaves the rules. */
function depart({ access, policy, by, pick }: Draw, holder: Human): Drawn {
  const login = LOGINS[holder];
  need(holder !== by);
  // Under `governance`, the command leaves lastmile.yaml to the operator.
  need(!(policy.governance && access.administrators.includes(login)));
  const names = Object.keys(policy.approvers).filter(
    (name) => policy.approvers[name].holder === holder && policy.approvers[name].isLinked,
  );
  const lists = [access.administrators, ...Object.values(policy.roles)].filter((one) => one.includes(login));
  need(names.length + lists.length > 0);
  for (const list of lists) remove(list, login);
  for (const name of names) removeApprover(policy, name);
  access.frozen = [
    ...new Set([...access.frozen, `workload ${login}`, ...names.map((name) => `approver ${name}`)]),
  ];
  for (const quorum of [policy.release, policy.governance ?? policy.release])
    need(
      votersOf(policy, quorum).filter((name) => !isApproverFrozen(access, name)).length >= quorum.approvals,
    );
  return { do: 'client remove', name: pick([login, ...names.map((name) => `approver/${name}`)]) };
}

function grantRole({ policy, pick }: Draw, human: Human): Drawn {
  const role = pick(ROLES.filter((one) => !policy.roles[one].includes(LOGINS[human])));
  policy.roles[role].push(LOGINS[human]);
  return { do: 'client add', human, role };
}

function addAdministrator({ access, pick }: Draw): Human {
  const human = pick(outside(access.administrators));
  access.administrators.push(LOGINS[human]);
  return human;
}

function removeAdministrator({ access, pick }: Draw): void {
  remove(access.administrators, pick(access.administrators));
}

function freeze({ access, pick }: Draw, choices: readonly string[]): Drawn {
  const what = pick(choices.filter((one) => !access.frozen.includes(one)));
  access.frozen.push(what);
  return { do: 'freeze', what };
}

/** Draws `count` different approvers who can vote now, none of whom is the requester. */
function drawVotes(draw: Draw, access: Access, quorum: Quorum, count: number, requester?: Human): Vote[] {
  const { approvers } = access.policy;
  const able = votersOf(access.policy, quorum)
    .filter((name) => !isApproverFrozen(access, name))
    .filter((name) => approvers[name].holder !== requester);
  return Array.from({ length: count }, () => {
    const [approver] = remove(able, draw.pick(able));
    const entry = approvers[approver];
    return { approver, entry, isOnPages: !entry.isLinked || draw.pick([false, false, true]) };
  });
}

function approveRelease(draw: Draw, isWanted: (vote: Vote) => boolean): Drawn {
  const { release } = draw.policy;
  const votes = drawVotes(draw, draw.access, release, release.approvals);
  need(votes.some(isWanted));
  return { do: 'approve', votes };
}

function sign({ access, policy, pick }: Draw, rule: 'dev' | 'hotfix'): Drawn {
  const usable = policy.signers[rule].filter((id) => !isFrozen(access, id));
  const identity = pick(usable);
  const by = pick(HUMANS.filter((human) => [LOGINS[human], laptopOf(human)].includes(identity)));
  need(!access.frozen.includes(`rule ${rule}`));
  return { do: 'sign', by, isOnLaptop: identity !== LOGINS[by], isEmergency: rule === 'hotfix' };
}

const SIGNERS = [LOGINS.eve, ...HUMANS.map(laptopOf)];

const EVENTS: Record<string, (draw: Draw) => Drawn> = {
  'a role is granted': (draw) => grantRole(draw, draw.pick(STAFF.filter((human) => human !== draw.by))),
  'a role is granted to oneself': (draw) => grantRole(draw, draw.by),
  'a role is granted by hand'({ policy, pick }) {
    const members = policy.roles[pick(ROLES)];
    members.push(LOGINS[pick(outside(members))]);
    return EDIT;
  },
  'a role is taken away'({ policy, pick }) {
    const members = policy.roles[pick(ROLES)];
    remove(members, LOGINS[pick(inside(members))]);
    return EDIT;
  },
  'an administrator is added by command'(draw) {
    need(!draw.policy.governance);
    return { do: 'client add', human: addAdministrator(draw), role: 'administrators' };
  },
  'an operator makes themselves an administrator'({ access, policy, by }) {
    need(!policy.governance && !access.administrators.includes(LOGINS[by]));
    access.administrators.push(LOGINS[by]);
    return { do: 'client add', human: by, role: 'administrators' };
  },
  'an administrator is added by a reload'(draw) {
    need(!draw.policy.governance);
    addAdministrator(draw);
    return EDIT;
  },
  'an administrator is removed by a reload'(draw) {
    removeAdministrator(draw);
    return EDIT;
  },
  'an administrator is replaced across a restart'(draw) {
    const leaver = draw.pick(draw.access.administrators);
    addAdministrator(draw);
    remove(draw.access.administrators, leaver);
    return RESTART;
  },
  'both files change across a restart'(draw) {
    need(!draw.policy.governance);
    toggle(draw.access.administrators, LOGINS[draw.pick(STAFF)]);
    toggle(draw.policy.roles.auditors, LOGINS[draw.pick(STAFF)]);
    return RESTART;
  },
  'a restart changes nothing': () => RESTART,
  'a reload changes nothing': () => EDIT,
  'an approver is enrolled'(draw) {
    const { policy, pick } = draw;
    const name = pick(freeIds(policy));
    policy.approvers[name] = entryOf(draw, pick(freeHumans(policy)), pick([true, false]));
    policy.groups[pick(GROUPS)].push(name);
    return EDIT;
  },
  'an approver is removed'({ policy, pick }) {
    removeApprover(policy, pick(Object.keys(policy.approvers)));
    return EDIT;
  },
  'an approver who has voted is linked to a login'(draw) {
    const { approvers } = draw.policy;
    approvers[draw.pick(votedApprovers(draw).filter((name) => !approvers[name].isLinked))].isLinked = true;
    return EDIT;
  },
  'an approver ID that has voted passes to another person'(draw) {
    const { policy, pick } = draw;
    policy.approvers[pick(linkedVoters(draw))] = entryOf(draw, pick(freeHumans(policy)), true);
    return EDIT;
  },
  'an approver who has voted gets another ID'(draw) {
    const old = draw.pick(linkedVoters(draw));
    return replaceApprover(draw, old, draw.policy.approvers[old]);
  },
  'an approver who has voted gets new keys'(draw) {
    const entry = draw.policy.approvers[draw.pick(linkedVoters(draw))];
    entry.keys = `keys-${draw.steps.length}`;
    draw.access.occupants[entry.holder].keys = entry.keys;
    return EDIT;
  },
  'the login of an approver who has voted passes to a newcomer'(draw) {
    const old = draw.pick(linkedVoters(draw));
    const { holder } = draw.policy.approvers[old];
    need(holder !== draw.by);
    const person = `newcomer-${draw.steps.length}`;
    draw.access.occupants[holder] = { person, keys: person };
    return replaceApprover(draw, old, entryOf(draw, holder, true));
  },
  'a laptop is linked or unlinked'({ policy, pick }) {
    const approver = pick(Object.values(policy.approvers));
    approver.hasLaptop = !approver.hasLaptop;
    return EDIT;
  },
  'a group changes'({ policy, pick }) {
    toggle(policy.groups[pick(GROUPS)], pick(Object.keys(policy.approvers)));
    return EDIT;
  },
  'a quorum changes'({ policy, pick }) {
    const quorum = { approvals: pick([1, 2]), of: pick([[...GROUPS], [pick(GROUPS)]]) };
    need(!isDeepStrictEqual(quorum, policy.release));
    policy.release = quorum;
    return EDIT;
  },
  'a rule changes'({ policy, pick }) {
    toggle(policy.signers.dev, pick(SIGNERS));
    return EDIT;
  },
  'emergency access changes'({ policy, pick }) {
    toggle(policy.signers.hotfix, pick(SIGNERS));
    return EDIT;
  },
  'an approver who has voted departs': (draw) =>
    depart(draw, draw.policy.approvers[draw.pick(linkedVoters(draw))].holder),
  'an administrator departs': (draw) => depart(draw, draw.pick(inside(draw.access.administrators))),
  'a workload is added'({ policy, pick }) {
    const name = pick(WORKLOADS.filter((one) => !(ruleOfWorkload(one) in policy.signers)));
    policy.signers[ruleOfWorkload(name)] = [workloadId(name)];
    return { do: 'workload add', name };
  },
  'a workload is removed'({ policy, pick }) {
    const name = pick(WORKLOADS.filter((one) => ruleOfWorkload(one) in policy.signers));
    delete policy.signers[ruleOfWorkload(name)];
    return { do: 'workload remove', name };
  },
  'governance starts'({ policy, pick }) {
    need(!policy.governance);
    policy.governance = { approvals: pick([1, 2]), of: [...GROUPS] };
    return EDIT;
  },
  'governance ends'({ policy, steps }) {
    // It lasts long enough to govern other changes.
    need(policy.governance && steps.at(-8)?.before.policy.governance);
    policy.governance = undefined;
    return EDIT;
  },
  'a command is approved under governance'(draw) {
    need(draw.policy.governance);
    return grantRole(draw, draw.pick(STAFF));
  },
  'an earlier policy returns'({ access, policy, steps, pick }) {
    const { before } = pick(steps.slice(-10).filter((one) => !isDeepStrictEqual(one.before.policy, policy)));
    access.policy = before.policy;
    return { do: 'return', to: steps.findIndex((one) => one.before === before) };
  },
  'a login is frozen': (draw) =>
    freeze(
      draw,
      HUMANS.filter((human) => human !== draw.by).map((human) => `workload ${LOGINS[human]}`),
    ),
  'an approver is frozen': (draw) =>
    freeze(
      draw,
      Object.keys(draw.policy.approvers).map((name) => `approver ${name}`),
    ),
  'a rule is frozen'(draw) {
    need(draw.policy.signers.dev.length > 0);
    return freeze(draw, ['rule dev']);
  },
  'a freeze is lifted'({ access, pick }) {
    const [what] = remove(access.frozen, pick(access.frozen));
    return { do: 'unfreeze', what };
  },
  'a release is approved from the command line': (draw) =>
    approveRelease(draw, ({ isOnPages }) => !isOnPages),
  'a release is approved by an approver without a login': (draw) =>
    approveRelease(draw, ({ entry }) => !entry.isLinked),
  'a release is rejected': (draw) => ({
    do: 'reject',
    votes: drawVotes(draw, draw.access, draw.policy.release, 1),
  }),
  'a person without power tries to lift a freeze'({ access, policy, steps, pick }) {
    // A repeated refusal gets no entry of its own.
    need(steps.every((step) => step.do !== 'trespass'));
    const powerless = outside([...access.administrators, ...policy.roles.operators]);
    return { do: 'trespass', by: pick(powerless) };
  },
  'a person signs': (draw) => sign(draw, 'dev'),
  'a person signs in an emergency': (draw) => sign(draw, 'hotfix'),
};

export const EVENT_NAMES = Object.keys(EVENTS);
/** These happen once in a history, because a restart takes seconds. */
const SLOW = /restart/;

/** True if the broker accepts this access, and somebody can go on changing it. */
function isWorkable(access: Access): boolean {
  const { policy, administrators } = access;
  if (administrators.every((id) => isFrozen(access, id))) return false;
  if (Object.values(policy.approvers).some((one) => one.person !== access.occupants[one.holder].person))
    return false;
  if (GROUPS.some((group) => policy.groups[group].length === 0)) return false;
  if (votersOf(policy, policy.release).length < policy.release.approvals) return false;
  // One of the approvers may be the proposer.
  return !policy.governance || votersOf(policy, policy.governance).length > policy.governance.approvals;
}

/**
 * True if the policies tell the people apart. An approver ID with new keys is the same person with a new device, unless
 * it has another login too.
 */
function isUnambiguous(states: readonly Access[]): boolean {
  const entries = states.flatMap(({ policy }) => Object.entries(policy.approvers));
  return Object.values(Object.groupBy(entries, ([name]) => name)).every((ofName = []) => {
    const all = ofName.map(([, entry]) => entry);
    const people = new Set(all.map(({ person }) => person));
    const logins = new Set(all.filter(({ isLinked }) => isLinked).map(({ holder }) => holder));
    return people.size === 1 || people.size === logins.size;
  });
}

function drawStep(event: string, steps: readonly Step[], pick: Draw['pick']): Step {
  const before = steps.at(-1)?.after ?? FIRST;
  const access = structuredClone(before);
  const operators = inside([...before.administrators, ...before.policy.roles.operators]);
  const by = pick(operators.filter((human) => !isFrozen(before, LOGINS[human])));
  const draw = { access, policy: access.policy, by, steps, pick };
  const drawn = EVENTS[event](draw);
  need(isWorkable(access));
  need(isUnambiguous([FIRST, ...steps.map(({ after }) => after), access]));
  const { governance } = before.policy;
  const isGoverned = governance && !isDeepStrictEqual(before.policy, access.policy);
  // A departure freezes the person before the others vote.
  const voting = { ...before, frozen: access.frozen };
  const votes = isGoverned ? drawVotes(draw, voting, governance, governance.approvals, by) : [];
  // An edit is applied at once, so its author must still be allowed to ask for the reload.
  if (drawn.do === 'edit' && drawn.appliedBy === 'reload' && !isGoverned)
    need([...access.administrators, ...access.policy.roles.operators].includes(LOGINS[by]));
  return { event, by, votes, ...drawn, before, after: access };
}

/** Returns a history that has every event at least once, and at least `length` steps. */
export function generateHistory(seed: number, length: number): Step[] {
  const random = randomFrom(seed);
  const pick = <T>(choices: readonly T[]): T => {
    need(choices.length > 0);
    return choices[Math.floor(random() * choices.length)];
  };
  let steps: Step[] = [];
  for (;;) {
    const missing = EVENT_NAMES.filter((name) => !steps.some(({ event }) => event === name));
    if (missing.length === 0 && steps.length >= length) return steps;
    // Some histories make an event unlikely for good, such as one that removes every approver without a login.
    if (steps.length >= length + EVENT_NAMES.length / 2) steps = [];
    const isFiller = missing.length === 0 || random() < 0.2;
    const event = pick(isFiller ? EVENT_NAMES.filter((name) => !SLOW.test(name)) : missing);
    try {
      steps.push(drawStep(event, steps, pick));
    } catch (error) {
      if (!(error instanceof Impossible)) throw error;
    }
  }
}
