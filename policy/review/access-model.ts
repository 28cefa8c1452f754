/**
 * Says who can do what now: workloads, roles, administrators, approvers and tenants, with the freezes that stop them.
 * Every review reads this model. It decides nothing itself, and asks the compiled policy instead.
 */

import type { PolicySet } from '../decision.ts';
import type { LoadedPolicy } from '../load/load.ts';
import { ADMINISTRATORS_ROLE, type LoadedRole } from '../load/load-roles.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { Approver, Quorum } from '../quorum.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { matchesPattern, type Pattern } from '../rule/pattern.ts';
import { isMember, seatsMet } from '../rule/seats.ts';
import { maxUseOfPermission, type Period } from './blast-radius.ts';
import { type Freeze, Frozen } from './frozen.ts';
import { People } from './people.ts';
import { type KeyAbility, type Permission, Permissions } from './permissions.ts';
import { StandIns } from './stand-ins.ts';

/** What a broker reports beside its policy. */
interface BrokerFacts {
  readonly abilities: readonly KeyAbility[];
  readonly frozen: readonly Freeze[];
  /** Unix milliseconds. */
  readonly now: number;
}

/** A SPIFFE ID or a pattern, as the policy or the configuration names it. */
export interface Identity {
  readonly identity: string;
  readonly isWildcard: boolean;
  /** The kinds of the freezes that stop all of it. */
  readonly frozen: readonly string[];
  /** The frozen workloads that a wildcard matches. */
  readonly frozenMatches: readonly string[];
  /** The matching workloads whose older credentials are refused. */
  readonly cutOff: readonly string[];
}

export interface RoleHolder extends Identity {
  readonly roles: readonly string[];
  /** An administrator can still lift freezes while all administrators are frozen. */
  readonly isAdministrator: boolean;
  /** For an administrator, the approvers who have this ID among their names. */
  readonly alsoApprover: readonly string[];
}

/** What a quorum guards. Both lists are empty for `governance`, and `keys` is empty for every key. */
export interface Guarded {
  /** Operations, or the methods of a `lifecycle` rule. */
  readonly actions: readonly string[];
  readonly keys: readonly string[];
}

export interface Approval {
  /** A rule, a `lifecycle` rule or `governance`. */
  readonly rule: string;
  readonly quorum: string;
  readonly approvers: readonly {
    readonly id: string;
    /** Empty if the policy gives none. */
    readonly spiffeId: string;
    /** Only the groups of this quorum. */
    readonly groups: readonly string[];
    readonly isFrozen: boolean;
    /** True if one of the approver's names is an administrator. */
    readonly isAdministrator: boolean;
  }[];
  /** False if the approvers who are not frozen, and have a key for one of its methods, cannot fill the seats. */
  readonly canBeMet: boolean;
}

/** One person who can both propose a change and vote on it. */
interface ApprovingAdministrator {
  readonly approver: string;
  readonly administrator: string;
  /** False if the approver lists the administrator's ID under `alsoRequestsAs`. */
  readonly isOwnId: boolean;
}

export class AccessModel {
  readonly loaded: LoadedPolicy;
  readonly policy: PolicySet;
  readonly permissions: Permissions;
  readonly frozen: Frozen;
  readonly now: number;
  readonly #forRules: StandIns;
  readonly #forRoles: StandIns;
  readonly #approvals = new Map<string, Approval>();
  readonly #rules: ReadonlyMap<string, LoadedRule>;
  #people: People | undefined;
  #approvingAdministrators: readonly ApprovingAdministrator[] | undefined;

  /** @throws PolicyError */
  constructor(loaded: LoadedPolicy, { abilities, frozen, now }: BrokerFacts) {
    this.loaded = loaded;
    this.permissions = new Permissions(loaded, abilities);
    this.policy = this.permissions.policy;
    this.frozen = new Frozen(frozen);
    this.now = now;
    this.#rules = new Map(loaded.rules.map((rule) => [rule.id, rule]));
    const denies = loaded.rules.filter(({ effect }) => effect === 'deny');
    this.#forRules = new StandIns(denies.flatMap(({ workloads }) => workloads));
    this.#forRoles = new StandIns(loaded.roles.flatMap(({ members }) => members));
  }

  get people(): People {
    this.#people ??= new People(this.loaded);
    return this.#people;
  }

  ruleNamed(id: string): LoadedRule | undefined {
    return this.#rules.get(id);
  }

  /** Returns the allow and deny rules that name a key. */
  rulesFor(key: string): LoadedRule[] {
    const segments = key.split('/');
    return this.loaded.rules.filter(({ keys }) => keys.some((pattern) => matchesPattern(pattern, segments)));
  }

  hasExpired({ dynamic }: LoadedRule): boolean {
    const end = Math.max(dynamic?.schedule.notAfter ?? Number.POSITIVE_INFINITY, dynamic?.observeUntil ?? 0);
    return end <= this.now;
  }

  /** A freeze never disables a deny rule. */
  isRuleFrozen({ id, effect }: LoadedRule): boolean {
    return effect === 'allow' && this.frozen.has('rule', id);
  }

  identityOf(pattern: Pattern): Identity {
    return {
      identity: pattern.text,
      isWildcard: !pattern.exact,
      frozen: this.frozen.ofIdentity(pattern.text),
      frozenMatches: this.frozen.within(pattern),
      cutOff: this.frozen.cutOffWithin(pattern),
    };
  }

  /** Returns what an allow rule permits to at least one workload that `pattern` matches. */
  permittedTo(pattern: Pattern, rule: LoadedRule, key?: string): Permission[] {
    const found = this.#forRules.all(pattern).flatMap((id) => [...this.permissions.through(id, rule, key)]);
    const widest = new Map<string, Permission>();
    for (const permission of found) {
      const name = `${permission.key} ${permission.operation}`;
      const known = widest.get(name);
      if (known === undefined || denyCount(permission) < denyCount(known)) widest.set(name, permission);
    }
    return [...widest.values()];
  }

  /** Returns the kinds of the freezes that stop every request of a SPIFFE ID or pattern under a permission. */
  freezesOn(identity: string, { key, rule }: Permission): string[] {
    const kinds = this.frozen.ofIdentity(identity);
    if (this.frozen.has('key', key)) kinds.push('key');
    if (this.isRuleFrozen(rule)) kinds.push('rule');
    return [...kinds, ...this.#freezesOnTerms(identity, rule)];
  }

  #freezesOnTerms(caller: string, { id, dynamic }: LoadedRule): string[] {
    // A dry run enforces none of these terms.
    if (dynamic === undefined || (dynamic.observeUntil ?? 0) > this.now) return [];
    const { identity, quorum } = dynamic;
    const isSubjectFrozen = ({ text }: Pattern): boolean =>
      this.frozen.has('subject', text) || this.frozen.ofIdentity(text).length > 0;
    // The issuer of an SVID is its trust domain, and a freeze of an issuer does not stop an SVID.
    const isIssuerFrozen = (issuer: string): boolean =>
      this.frozen.has('issuer', issuer) && !caller.startsWith(`spiffe://${issuer}/`);
    const kinds: string[] = [];
    if (identity?.evidence?.issuers?.every(isIssuerFrozen)) kinds.push('issuer');
    if (identity?.subjects?.every(isSubjectFrozen)) kinds.push('subject');
    if (quorum !== undefined && !this.approvalOf(id, quorum).canBeMet) kinds.push('approver');
    return kinds;
  }

  /** Bounds the use of a permission in a period. `stoppedBy` is empty unless no request can pass. */
  reachOf(identity: string, permission: Permission, period: Period) {
    const reach = maxUseOfPermission(permission, period);
    const [kind] = this.freezesOn(identity, permission);
    if (kind !== undefined) return { ...reach, stoppedBy: describeFreeze(kind) };
    return { ...reach, stoppedBy: reach.openMs === 0 ? 'closed for the whole period' : '' };
  }

  rolesOf(spiffeId: string): LoadedRole[] {
    const ids = this.policy.ownRoles(spiffeId);
    return this.loaded.roles.filter(({ id }) => ids.includes(id));
  }

  /** Returns the administrators, role members and tenant owners who may call one of `methods` for a key. */
  callersOf(methods: readonly string[], key: string): (RoleHolder & { methods: string[] })[] {
    const members = this.loaded.roles.flatMap((role) => role.members);
    const distinct = new Map(members.map((pattern) => [pattern.text, pattern]));
    const keyTenant = this.policy.ownership.tenantOfKey(key);
    return [...distinct.values()].flatMap((pattern) => {
      const spiffeId = this.#forRoles.longest(pattern);
      const allowed = methods
        .map((method) => ({ method, ...this.policy.decideMethod({ spiffeId, method }) }))
        .filter(({ effect }) => effect === 'allow')
        .filter(({ tenant }) => tenant === undefined || tenant.id === keyTenant?.id);
      if (allowed.length === 0) return [];
      const roles = [...new Set(allowed.map(({ rule }) => rule))];
      return { ...this.holderOf(pattern), roles, methods: allowed.map(({ method }) => method) };
    });
  }

  holderOf(member: Pattern): RoleHolder {
    const roles = this.policy.ownRoles(this.#forRoles.longest(member));
    const alsoApprover = this.approvingAdministrators()
      .filter(({ administrator }) => administrator === member.text)
      .map(({ approver }) => approver);
    return {
      ...this.identityOf(member),
      roles,
      isAdministrator: roles.includes(ADMINISTRATORS_ROLE),
      alsoApprover,
    };
  }

  administrators(): string[] {
    const role = this.loaded.roles.find(({ id }) => id === ADMINISTRATORS_ROLE);
    return role?.members.map(({ text }) => text) ?? [];
  }

  /** Returns everybody who is both an administrator and an approver. */
  approvingAdministrators(): readonly ApprovingAdministrator[] {
    this.#approvingAdministrators ??= this.administrators().flatMap((text) =>
      this.people
        .approversWith(text)
        .map(({ name, ownIds }) => ({ approver: name, administrator: text, isOwnId: ownIds.includes(text) })),
    );
    return this.#approvingAdministrators;
  }

  /** Returns the quorums of `governance`, of each `lifecycle` rule and of each rule that has not expired. */
  quorums(): PolicySet['quorums'] {
    return this.policy.quorums.filter(({ rule }) => {
      const named = this.ruleNamed(rule);
      return named === undefined || !this.hasExpired(named);
    });
  }

  guardedBy(rule: string): Guarded {
    const use = this.ruleNamed(rule);
    const lifecycle = this.loaded.lifecycle.find(({ id }) => id === rule);
    const keys = (use ?? lifecycle)?.keys ?? [];
    return { actions: use?.operations ?? lifecycle?.methods ?? [], keys: keys.map(({ text }) => text) };
  }

  /** A freeze of the approver's `spiffeId` stops their votes too. One of another name does not. */
  isApproverFrozen({ id, spiffeId = '' }: Approver): boolean {
    return this.frozen.has('approver', id) || this.frozen.ofIdentity(spiffeId).length > 0;
  }

  /** Returns who can approve under each of `quorums`. */
  approvals(): Approval[] {
    return this.quorums().map(({ rule, quorum }) => this.approvalOf(rule, quorum));
  }

  approvalOf(rule: string, quorum: Quorum): Approval {
    const known = this.#approvals.get(rule);
    if (known !== undefined) return known;
    const members = this.loaded.approvers.filter(({ id }) => isMember(id, quorum, this.policy));
    const approvers = members.map((member) => ({
      id: member.id,
      spiffeId: member.spiffeId ?? '',
      groups: quorum.groups.filter((group) => this.policy.groupMembers(group).has(member.id)),
      isFrozen: this.isApproverFrozen(member),
      isAdministrator: this.approvingAdministrators().some(({ approver }) => approver === member.id),
    }));
    const able = members
      .filter((member) => !this.isApproverFrozen(member) && canSign(member, quorum))
      .map(({ id }) => id);
    const canBeMet = seatsMet(quorum, able, this.policy);
    const approval = { rule, quorum: describeQuorum(quorum), approvers, canBeMet };
    this.#approvals.set(rule, approval);
    return approval;
  }
}

/** @param kind one of the kinds that `freezesOn` returns */
export function describeFreeze(kind: string): string {
  return kind === 'approver' ? 'too many approvers are frozen' : `the ${kind} is frozen`;
}

export function canSign({ keys }: Approver, { methods }: Quorum): boolean {
  return keys.some(({ method }) => methods.includes(method));
}

function denyCount({ denies }: Permission): number {
  return denies.flat().length;
}
