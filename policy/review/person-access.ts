/** Answers what one person can do under all of their names: roles, votes and rules, with the freezes that stop them. */

import { ADMINISTRATORS_ROLE, type LoadedRole } from '../load/load-roles.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { Approver, Quorum } from '../quorum.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { type Pattern, parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import { isMember, seatsMet } from '../rule/seats.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches } from '../schema/vocabulary.ts';
import { isForEmergencies } from '../terms/emergency.ts';
import { type AccessModel, canSign, describeFreeze } from './access-model.ts';
import { commonPatterns } from './common-patterns.ts';
import { type Freeze, matchesId } from './frozen.ts';
import { usesOfRule } from './key-users.ts';
import { accountName, exactPattern, type Person } from './people.ts';

/** The name under which a person holds a role or a rule. */
export interface Holding {
  /** A SPIFFE ID, or a pattern if only `alsoRequestsAs` and a wildcard meet. */
  readonly identity: string;
  /** The ID or the wildcard, as the role or the rule lists it. */
  readonly listedAs: string;
  /** False for a name under `alsoRequestsAs`, which may also be a production workload. */
  readonly isOwn: boolean;
  /** The other approvers who have this name too. */
  readonly sharedWith: readonly string[];
  /** If not empty, the person has this name only if their login meets one of these rules. */
  readonly loginRules: readonly string[];
  /** Why the name cannot be used. Empty if it can. */
  readonly stoppedBy: readonly string[];
}

export type PersonAccess = ReturnType<typeof accessOfPerson>;
export type HeldRole = PersonAccess['roles'][number];
export type Vote = PersonAccess['votes'][number];
export type HeldRule = PersonAccess['rules'][number];
export type HeldRuleWithKeys = ReturnType<typeof withKeys>;

interface Name {
  readonly pattern: Pattern;
  readonly isOwn: boolean;
}

/** Does not expand the rules over the existing keys, which `withKeys` does. */
export function accessOfPerson(model: AccessModel, person: Person) {
  const names = namesOf(person);
  const holdings = (listed: readonly Pattern[]): Holding[] => holdingsOf(model, person, names, listed);
  const roles = model.loaded.roles.flatMap((role) =>
    holdings(role.members).map((holding) => ({ ...aboutRole(role), ...holding })),
  );
  const rules = model.loaded.rules
    .filter((rule) => rule.effect === 'allow' && !model.hasExpired(rule))
    .flatMap((rule) => holdings(rule.workloads).map((holding) => heldRule(model, rule, holding)));
  const approver = model.policy.approvers.get(person.approver ?? '');
  const isOwnFreeze = (freeze: Freeze): boolean => isFreezeOf(person, names, freeze);
  return {
    person: person.name,
    names: {
      approver: person.approver ?? '',
      ownIds: person.ownIds,
      alsoRequestsAs: person.alsoRequestsAs.map(({ pattern, sharedWith }) => ({
        name: pattern.text,
        sharedWith,
      })),
      accounts: person.accounts.map(accountName),
      loginIds: person.loginIds,
    },
    isAdministrator: roles.some(({ role }) => role === ADMINISTRATORS_ROLE),
    isApprover: approver !== undefined,
    roles,
    votes: approver === undefined ? [] : votesOf(model, approver),
    rules,
    frozen: model.frozen.all.filter(isOwnFreeze),
    /** Whom these stop depends on the request. The policy does not say whose a credential is. */
    otherFreezes: model.frozen.byRequest().filter((freeze) => !isOwnFreeze(freeze)),
  };
}

/** Adds the existing keys that the rule gives to the name, and its conditions. */
export function withKeys(model: AccessModel, held: HeldRule) {
  const rule = model.ruleNamed(held.rule);
  const uses = rule === undefined ? [] : usesOfRule(model, parseSpiffeIdPattern(held.identity), rule);
  const open = held.stoppedBy.length > 0 ? [] : uses.filter(({ stoppedBy }) => stoppedBy.length === 0);
  const usable = new Set(open.map(({ key }) => key));
  const blocked = new Set(uses.map(({ key }) => key)).difference(usable);
  const stops = open.length > 0 ? [] : uses.flatMap(({ stoppedBy }) => stoppedBy);
  return {
    ...held,
    /** False if no existing key supports the rule's operations, or deny rules override all of it. */
    permitsAnything: uses.length > 0,
    usableKeys: [...usable].filter(Boolean).sort(),
    blockedKeys: [...blocked].filter(Boolean).sort(),
    conditions: [...new Set(uses.flatMap(({ conditions }) => conditions))],
    stoppedBy: [...new Set([...held.stoppedBy, ...stops])],
  };
}

/** Returns the people who have a SPIFFE ID among their names, each with the powers that the ID itself does not have. */
export function powersBeyond(model: AccessModel, spiffeId: string) {
  const { people } = model;
  const listing = people.listing(spiffeId);
  const linked = listing.length > 1 ? listing : [people.find(spiffeId) ?? []].flat();
  return linked.flatMap((person) => {
    const access = accessOfPerson(model, person);
    const roles = access.roles.filter(({ identity }) => identity !== spiffeId).map(({ role }) => role);
    const rules = access.rules.filter(({ identity }) => identity !== spiffeId).map(({ rule }) => rule);
    const votes = access.votes.map(({ rule }) => rule);
    if (roles.length + rules.length + votes.length === 0) return [];
    return {
      person: person.name,
      spiffeId,
      isOwnId: person.ownIds.includes(spiffeId),
      roles: [...new Set(roles)],
      votes,
      rules: [...new Set(rules)],
    };
  });
}

function namesOf({ ownIds, alsoRequestsAs }: Person): Name[] {
  return [
    ...ownIds.flatMap((id) => exactPattern(id) ?? []).map((pattern) => ({ pattern, isOwn: true })),
    ...alsoRequestsAs.map(({ pattern }) => ({ pattern, isOwn: false })),
  ];
}

/** Returns one holding for each identity. Own names come first, so they win. */
function holdingsOf(
  model: AccessModel,
  person: Person,
  names: readonly Name[],
  listed: readonly Pattern[],
): Holding[] {
  const found = new Map<string, Holding>();
  const matches = names.flatMap(({ pattern, isOwn }) =>
    listed
      .filter((grantee) => patternsOverlap(grantee, pattern))
      .flatMap((grantee) =>
        commonPatterns(pattern, grantee).map((identity) => ({ identity, grantee, isOwn })),
      ),
  );
  for (const { identity, grantee, isOwn } of matches) {
    if (found.has(identity.text)) continue;
    const logins = person.logins.filter(({ id }) => id === identity.text);
    const stoppedBy = model.frozen.ofIdentity(identity.text).map(describeFreeze);
    if (logins.some(({ loginId }) => model.frozen.has('workload', loginId))) {
      stoppedBy.push('the login ID is frozen');
    }
    found.set(identity.text, {
      identity: identity.text,
      listedAs: grantee.text,
      isOwn,
      sharedWith: isOwn ? [] : model.people.sharing(identity, person),
      loginRules: logins.map(({ rule }) => rule),
      stoppedBy,
    });
  }
  return [...found.values()];
}

function aboutRole({ id, methods, scope, tenant }: LoadedRole) {
  return {
    role: id,
    methods,
    /** The trust domains, workloads and keys to which the role is limited. */
    scope: Object.values(scope ?? {}).flat(),
    /** Set for the owners of a tenant. */
    tenant: tenant?.id ?? '',
    canChangePolicy: methods.some((method) => roleMethodMatches(method, POLICY_CHOOSING_METHOD)),
  };
}

function heldRule(model: AccessModel, rule: LoadedRule, holding: Holding) {
  const quorum = rule.dynamic?.quorum;
  return {
    rule: rule.id,
    operations: rule.operations,
    keys: rule.keys.map(({ text }) => text),
    quorum: quorum === undefined ? '' : describeQuorum(quorum),
    isEmergency: isForEmergencies(rule.dynamic),
    ...holding,
    stoppedBy: model.isRuleFrozen(rule) ? [...holding.stoppedBy, describeFreeze('rule')] : holding.stoppedBy,
  };
}

function votesOf(model: AccessModel, approver: Approver) {
  const { id } = approver;
  return model
    .quorums()
    .filter(({ quorum }) => isMember(id, quorum, model.policy))
    .map(({ rule, quorum }) => ({
      rule,
      ...model.guardedBy(rule),
      quorum: describeQuorum(quorum),
      groups: quorum.groups.filter((group) => model.policy.groupMembers(group).has(id)),
      /** True if this vote meets the quorum without any other. Nobody can approve their own request. */
      isEnoughAlone: seatsMet(quorum, [id], model.policy),
      isEmergency: quorum.emergency,
      /** Why the vote has no effect. Empty if it has one. */
      stoppedBy: voteStops(model, approver, rule, quorum),
    }));
}

function voteStops(model: AccessModel, approver: Approver, rule: string, quorum: Quorum): string[] {
  const stops: string[] = [];
  if (model.isApproverFrozen(approver)) stops.push('the approver is frozen');
  if (model.frozen.has('rule', rule)) stops.push(describeFreeze('rule'));
  if (!canSign(approver, quorum)) {
    stops.push(`the approver has no key for ${quorum.methods.join(' or ')}`);
  }
  if (stops.length > 0) return stops;
  if (!model.approvalOf(rule, quorum).canBeMet) return ['too few approvers can vote'];
  return hasOnlyFrozenKeys(model, rule) ? [describeFreeze('key')] : [];
}

/** A wildcard also matches keys that are created later. A frozen key's lifecycle still needs votes. */
function hasOnlyFrozenKeys(model: AccessModel, rule: string): boolean {
  const keys = model.ruleNamed(rule)?.keys ?? [];
  return keys.length > 0 && keys.every(({ exact, text }) => exact && model.frozen.has('key', text));
}

function isFreezeOf(person: Person, names: readonly Name[], { kind, subject }: Freeze): boolean {
  const isNamed = (id: string): boolean =>
    id.startsWith('spiffe://') && names.some(({ pattern }) => matchesId(pattern, id));
  switch (kind) {
    case 'approver':
      return subject === person.name;
    case 'workload':
    case 'subject':
      return isNamed(subject);
    case 'cut-off':
      return isNamed(subject.replace(/@.*/, ''));
    case 'trust-domain':
      return names.some(({ pattern }) => pattern.segments[0] === subject);
    case 'claim':
      return person.accounts.some((account) => accountName(account) === subject);
    default:
      return false;
  }
}
