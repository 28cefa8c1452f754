/** Says what a role, a tenant or a vote lets its holder do under one policy, and how dangerous that is. */

import { guardsMethod } from '../load/lifecycle-guards.ts';
import { parseKeyPattern, patternsOverlap } from '../rule/pattern.ts';
import { LIFECYCLE_METHODS } from '../schema/quorum-schema.ts';
import type { WrittenPolicy } from '../schema/schema.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches, TENANT_METHODS } from '../schema/vocabulary.ts';
import { isIdOf } from '../tenant.ts';
import { groupReferences, type WrittenSeats } from '../terms/written-seats.ts';
import { byRank, type Rank } from './gain-ranks.ts';

export type WrittenItem<Section extends 'roles' | 'tenants' | 'lifecycle' | 'rules' | 'approvers'> =
  NonNullable<WrittenPolicy[Section]>[number];

export interface Power {
  readonly rank: Rank;
  /** Completes "so they can …". */
  readonly text: string;
}

/** What one quorum decides. */
interface Ballot {
  readonly rank: Rank;
  readonly groups: readonly string[];
  /** Completes "they can approve …". */
  readonly subject: string;
}

export const DESTROYING_METHOD = 'Admin.DestroyKeyVersion';
/** One group can vote under thousands of rules. The workloads' own gains name each of those rules. */
const MAX_BALLOTS = 20;

/** Most dangerous first. */
const DANGEROUS_METHODS: readonly (Power & { readonly method: string })[] = [
  { method: POLICY_CHOOSING_METHOD, rank: 'power over the policy', text: 'changing the policy' },
  { method: 'Admin.SetTenantPolicy', rank: 'power over the policy', text: "changing any tenant's rules" },
  { method: DESTROYING_METHOD, rank: 'power to destroy keys', text: 'destroying keys' },
];

const AND = new Intl.ListFormat('en-GB');

/** Returns, for example, `a, b and c`. */
export function allOf(names: Iterable<string>): string {
  return AND.format(names);
}

export function allowsMethod(patterns: readonly string[], method: string): boolean {
  return patterns.some((pattern) => roleMethodMatches(pattern, method));
}

/** @param methods those of the role's patterns to describe */
export function rolePower(
  { allow }: WrittenItem<'roles'>,
  methods: readonly string[] = allow.methods,
): Power {
  const dangers = DANGEROUS_METHODS.filter(({ method }) => allowsMethod(methods, method));
  const includes = dangers.length > 0 ? `, which includes ${allOf(dangers.map(({ text }) => text))}` : '';
  return {
    rank: dangers[0]?.rank ?? 'new power',
    text: `call ${methods.join(', ')} ${scopeText(allow.scope)}${includes}`,
  };
}

function scopeText({ keys, workloads, trustDomains }: WrittenItem<'roles'>['allow']['scope'] = {}): string {
  const terms = [
    keys && `the keys ${keys.join(', ')}`,
    workloads && `the workloads ${workloads.join(', ')}`,
    trustDomains && `the trust domains ${trustDomains.join(', ')}`,
  ].filter((term) => term !== undefined);
  return terms.length === 0 ? 'for every key' : `within ${terms.join(' and ')}`;
}

export function keysOfTenant({ id, prefix = id }: WrittenItem<'tenants'>): string {
  return `${prefix}/**`;
}

export function tenantPower(tenant: WrittenItem<'tenants'>): Power {
  const { workloads, approvers } = tenant;
  const enrols = approvers === undefined ? '' : `, and enrol ${approvers.join(', ')} as approvers`;
  return {
    rank: 'power to destroy keys',
    text: `create, rotate and destroy the keys ${keysOfTenant(tenant)}, and let ${workloads.join(', ')} use them${enrols}`,
  };
}

export function groupsOf(quorum: WrittenSeats | undefined): string[] {
  return groupReferences(quorum).flatMap(({ ids = [] }) => ids);
}

export function governanceBallot(governance: WrittenSeats): Ballot {
  return { rank: 'power over the policy', groups: groupsOf(governance), subject: 'policy changes' };
}

export function lifecycleBallot({ id, methods, keys, quorum }: WrittenItem<'lifecycle'>): Ballot {
  return {
    rank: methods.includes(DESTROYING_METHOD) ? 'power to destroy keys' : 'new power',
    groups: groupsOf(quorum),
    subject: `${methods.join(', ')} on ${keys?.join(', ') ?? 'every key'} under the lifecycle rule ${id}`,
  };
}

export function ruleBallot({ id, operations, keys, quorum }: WrittenItem<'rules'>): Ballot {
  const withKeys = keys === undefined ? '' : ` with ${keys.join(', ')}`;
  return {
    rank: 'new power',
    groups: groupsOf(quorum),
    subject: `${operations.join(', ')}${withKeys} under the rule ${id}`,
  };
}

/** Answers who votes on what. The policy needs all its rules that have a quorum. */
export class Voters {
  readonly #policy: WrittenPolicy;
  /** A map, because a group can be named `constructor`. */
  readonly #members: ReadonlyMap<string, readonly string[]>;
  readonly #powers = new Map<string, Power | undefined>();
  #ballots: readonly Ballot[] | undefined;

  constructor(policy: WrittenPolicy) {
    this.#policy = policy;
    this.#members = new Map(Object.entries(policy.groups ?? {}));
  }

  /** Returns, for example, `ann and bob can approve policy changes`. */
  clauseOn({ groups, subject }: Ballot): string {
    const voters = new Set(groups.flatMap((group) => this.#members.get(group) ?? []));
    return `${allOf(voters)} can approve ${subject}`;
  }

  /** Returns undefined if no quorum names the group. */
  powerOfGroup(group: string): Power | undefined {
    return this.#powerOf([group]);
  }

  /** Returns undefined if no quorum names one of the approver's groups. */
  powerOfApprover(id: string): Power | undefined {
    const own = [...this.#members].filter(([, members]) => members.includes(id));
    return this.#powerOf(own.map(([group]) => group));
  }

  #powerOf(groups: readonly string[]): Power | undefined {
    return this.#powers.getOrInsertComputed(groups.join(), () => {
      this.#ballots ??= ballotsOf(this.#policy);
      const ballots = this.#ballots.filter((ballot) => ballot.groups.some((one) => groups.includes(one)));
      const [worst] = ballots;
      if (worst === undefined) return undefined;
      const subjects = ballots.slice(0, MAX_BALLOTS).map(({ subject }) => subject);
      if (ballots.length > MAX_BALLOTS) {
        subjects.push(`requests under ${ballots.length - MAX_BALLOTS} more rules`);
      }
      return { rank: worst.rank, text: `approve ${subjects.join('; ')}` };
    });
  }
}

/** Most dangerous first. */
function ballotsOf({ governance, lifecycle = [], rules = [] }: WrittenPolicy): Ballot[] {
  return [
    ...(governance === undefined ? [] : [governanceBallot(governance)]),
    ...lifecycle.map(lifecycleBallot),
    ...rules.filter(({ quorum }) => quorum !== undefined).map(ruleBallot),
  ].sort(byRank);
}

/** Names whoever may ask to change the policy. The administrators are in lastmile.yaml, so the policy has no names for them. */
export function policyChangers(policy: WrittenPolicy): string[] {
  const owners = (policy.tenants ?? []).map(({ id }) => `the owners of the tenant ${id}`);
  return [...operatorsWith(policy, [POLICY_CHOOSING_METHOD, 'Admin.SetTenantPolicy']), ...owners];
}

/** Names whoever may call a method that a lifecycle rule guards. */
export function lifecycleCallers(policy: WrittenPolicy, rule: WrittenItem<'lifecycle'>): string[] {
  const { tenants = [] } = policy;
  // A tenant's owners read this about their own file, and must not learn who the platform's operators are.
  const author = tenants.find((tenant) => isIdOf(tenant, rule.id));
  if (author !== undefined) return [`the owners of the tenant ${author.id}`, "the platform's operators"];
  const methods = LIFECYCLE_METHODS.filter((method) => guardsMethod(rule, method));
  const operators = operatorsWith(policy, methods);
  if (!methods.some((method) => TENANT_METHODS.some((one) => one === method))) return operators;
  const guarded = (rule.keys ?? ['**']).map(parseKeyPattern);
  const affected = tenants.filter((tenant) =>
    guarded.some((keys) => patternsOverlap(keys, parseKeyPattern(keysOfTenant(tenant)))),
  );
  return [...operators, ...affected.flatMap(({ owners }) => owners)];
}

function operatorsWith({ roles = [] }: WrittenPolicy, methods: readonly string[]): string[] {
  const able = roles.filter(({ allow }) => methods.some((method) => allowsMethod(allow.methods, method)));
  return ['the administrators', ...new Set(able.flatMap(({ members }) => members))];
}
