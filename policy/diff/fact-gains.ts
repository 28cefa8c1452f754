/** Decides whether somebody gains by one difference between two policies, and says who gains which power. */

import { isMap } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { DEFAULT_DURATIONS } from '../schema/defaults.ts';
import type { WrittenPolicy } from '../schema/schema.ts';
import { ROLE_METHODS, roleMethodMatches } from '../schema/vocabulary.ts';
import { fewer, fewerKeys, fewerWorkloads } from '../terms/direction.ts';
import { impliesQuorum, type WrittenSeats } from '../terms/written-seats.ts';
import { changedTerms, type FactDifference, type FactKind } from './access-facts.ts';
import { widenings } from './direction.ts';
import { APPROVER, CLOCK, GOVERNANCE, ROLE, TENANT } from './directions.ts';
import { newKeyCount } from './fact-sentences.ts';
import type { Rank } from './gain-ranks.ts';
import { widerLifecycleRules } from './other-gains.ts';
import {
  allOf,
  allowsMethod,
  DESTROYING_METHOD,
  governanceBallot,
  groupsOf,
  keysOfTenant,
  lifecycleBallot,
  lifecycleCallers,
  type Power,
  policyChangers,
  rolePower,
  ruleBallot,
  tenantPower,
  Voters,
  type WrittenItem,
} from './powers.ts';

export interface WrittenChange {
  readonly before: WrittenPolicy;
  readonly after: WrittenPolicy;
}

/** Continues the sentence that states the difference. */
interface Consequence {
  readonly rank: Rank;
  readonly clause: string;
}

interface Context extends WrittenChange {
  /** Under the new policy. */
  readonly voters: Voters;
  readonly widerLifecycle: ReadonlySet<string>;
  /** The rules under which the search found a workload's gain. */
  readonly gainingRules: ReadonlySet<string>;
}

type Judge = (difference: FactDifference, context: Context) => Consequence | undefined;

/** The terms by which a deny rule can be over. */
const TIME_TERMS = ['not-after', 'windows'];

/** A new kind of fact does not compile without an entry. */
const JUDGES: Readonly<Record<FactKind, Judge>> = {
  administrator: ({ change }) => (change === 'added' ? { rank: 'new administrator', clause: '' } : undefined),
  'role-member': newRoleMember,
  role: widerRole,
  'tenant-owner': newTenantOwner,
  tenant: widerTenant,
  'group-member': newGroupMember,
  approver: widerApprover,
  governance: changedGovernance,
  lifecycle: changedLifecycleRule,
  rule: (difference, context) => weakerDenial(difference, context) ?? changedQuorumRule(difference, context),
  setting: widerSetting,
  freeze: () => undefined,
};

/** Returns a function that gives undefined for a difference by which nobody gains. */
export function consequencesIn(
  change: WrittenChange,
  gainingRules: ReadonlySet<string>,
): (difference: FactDifference) => Consequence | undefined {
  const { before, after } = change;
  const widerLifecycle = new Set(widerLifecycleRules(before, after));
  const context = { ...change, voters: new Voters(after), widerLifecycle, gainingRules };
  return (difference) => JUDGES[difference.kind](difference, context);
}

function itemOf<Item extends { readonly id: string }>(items: readonly Item[] | undefined, id: string) {
  return items?.find((item) => item.id === id);
}

function andSoCan({ rank, text }: Power): Consequence {
  return { rank, clause: `, and so can ${text}` };
}

/** A pattern that replaces a wider one admits nobody new. */
function isNewHolder({ change, who }: FactDifference, old: readonly string[] = []): boolean {
  return change === 'added' && fewerWorkloads(old, [who]).length > 0;
}

function newRoleMember(difference: FactDifference, { before, after }: Context): Consequence | undefined {
  const { name } = difference;
  const role = itemOf(after.roles, name);
  if (role === undefined || !isNewHolder(difference, itemOf(before.roles, name)?.members)) return undefined;
  const power = rolePower(role);
  const isAuditor = name === 'auditors' && power.rank === 'new power';
  return andSoCan(isAuditor ? { ...power, rank: 'new auditor' } : power);
}

function widerRole({ name }: FactDifference, { before, after }: Context): Consequence | undefined {
  const old = itemOf(before.roles, name);
  const role = itemOf(after.roles, name);
  if (old === undefined || role === undefined) return undefined;
  const wider = widenings(ROLE, old, { ...role, members: old.members });
  if (wider.length === 0) return undefined;
  const isNew = (method: string): boolean => !allowsMethod(old.allow.methods, method);
  const addsMethod = (pattern: string): boolean =>
    ROLE_METHODS.some((method) => roleMethodMatches(pattern, method) && isNew(method));
  const hasWiderScope = wider.some((path) => path.startsWith('allow.scope'));
  const { methods } = role.allow;
  const { rank, text } = rolePower(role, hasWiderScope ? methods : methods.filter(addsMethod));
  return { rank, clause: `; so ${allOf(role.members)} can ${text}` };
}

function newTenantOwner(difference: FactDifference, { before, after }: Context): Consequence | undefined {
  const { name } = difference;
  const tenant = itemOf(after.tenants, name);
  if (tenant === undefined || !isNewHolder(difference, itemOf(before.tenants, name)?.owners)) {
    return undefined;
  }
  return andSoCan(tenantPower(tenant));
}

function widerTenant({ name }: FactDifference, { before, after }: Context): Consequence | undefined {
  const old = itemOf(before.tenants, name);
  const tenant = itemOf(after.tenants, name);
  if (old === undefined || tenant === undefined) return undefined;
  const wider = widenings(TENANT, old, { ...tenant, owners: old.owners });
  if (wider.length === 0) return undefined;
  const { rank, text } = tenantPower(tenant);
  const limits = wider.filter((path) => path.startsWith('limits')).map((path) => `\`${path}\``);
  const quotas = limits.length > 0 ? `, perhaps up to a higher ${allOf(limits)}` : '';
  return {
    rank: keysOfTenant(old) === keysOfTenant(tenant) ? 'new power' : rank,
    clause: `; so ${allOf(tenant.owners)} can ${text}${quotas}`,
  };
}

function newGroupMember({ change, name }: FactDifference, { voters }: Context): Consequence | undefined {
  if (change !== 'added') return undefined;
  const power = voters.powerOfGroup(name);
  return power === undefined ? { rank: 'new power', clause: ', which no quorum names' } : andSoCan(power);
}

function widerApprover(difference: FactDifference, context: Context): Consequence | undefined {
  const { change, name } = difference;
  if (change === 'removed') return undefined;
  // Each of a new approver's groups has a sentence of its own.
  if (change === 'added') return { rank: 'new power', clause: '' };
  const old = itemOf(context.before.approvers, name);
  const wider = widenings(APPROVER, old, itemOf(context.after.approvers, name));
  if (wider.length === 0) return undefined;
  const power = context.voters.powerOfApprover(name);
  if (power === undefined) return { rank: 'new power', clause: `; no quorum names a group of ${name}` };
  const holders = [
    ...(newKeyCount(difference) > 0 ? [`whoever holds a new key of ${name}`] : []),
    ...(wider.some((path) => path !== 'keys') ? [`${name}, perhaps also for their own requests,`] : []),
  ];
  return { rank: power.rank, clause: `; so ${allOf(holders)} can ${power.text}` };
}

function namesNewGroup(old: WrittenSeats | undefined, next: WrittenSeats | undefined): boolean {
  return fewer(groupsOf(old), groupsOf(next)).length > 0;
}

function changedGovernance(_: FactDifference, { before, after, voters }: Context): Consequence | undefined {
  const { governance } = after;
  if (governance === undefined) {
    const changers = allOf([...policyChangers(after), 'whoever can write the policy file']);
    return { rank: 'weaker governance', clause: `, so ${changers} can change it without those votes` };
  }
  const ballot = governanceBallot(governance);
  const clause = `; ${voters.clauseOn(ballot)}`;
  if (widenings(GOVERNANCE, before.governance, governance).length > 0) {
    return { rank: 'weaker governance', clause };
  }
  return namesNewGroup(before.governance, governance) ? { rank: ballot.rank, clause } : undefined;
}

function changedLifecycleRule({ name }: FactDifference, context: Context): Consequence | undefined {
  const { before, after, voters, widerLifecycle } = context;
  const old = itemOf(before.lifecycle, name);
  const rule = itemOf(after.lifecycle, name);
  const votes = rule === undefined ? '' : `; ${voters.clauseOn(lifecycleBallot(rule))}`;
  const weakened = widerLifecycle.has(name) ? (old ?? rule) : undefined;
  if (weakened === undefined) {
    if (rule === undefined || !givesLifecycleVotes(old, rule)) return undefined;
    return { rank: lifecycleBallot(rule).rank, clause: votes };
  }
  const guardsDestruction = [old, rule].some((one) => one?.methods.includes(DESTROYING_METHOD));
  const callers = allOf(lifecycleCallers(after, weakened));
  const relief = rule === undefined ? 'no longer need its votes' : 'may need fewer or other votes';
  return {
    rank: guardsDestruction ? 'easier destruction' : 'weaker control',
    clause: `; so ${callers} ${relief}${votes}`,
  };
}

function givesLifecycleVotes(
  old: WrittenItem<'lifecycle'> | undefined,
  rule: WrittenItem<'lifecycle'>,
): boolean {
  if (old === undefined || namesNewGroup(old.quorum, rule.quorum)) return true;
  if (fewer(old.methods, rule.methods).length > 0) return true;
  return fewerKeys(old.keys ?? ['**'], rule.keys ?? ['**']).length > 0;
}

/** The sentence already names the workloads and what they were denied. */
function weakerDenial(difference: FactDifference, { gainingRules }: Context): Consequence | undefined {
  const { change, before, terms } = difference;
  const old = before ?? terms ?? {};
  if (change === 'added' || old['effect'] !== 'deny') return undefined;
  // A lasting denial also guards against later rules, so its removal counts even if no workload gains now.
  const endsLastingDenial = change === 'removed' && !TIME_TERMS.some((term) => term in old);
  return endsLastingDenial || gainingRules.size > 0 ? { rank: 'weaker control', clause: '' } : undefined;
}

function changedQuorumRule(difference: FactDifference, context: Context): Consequence | undefined {
  const { change, name, before, terms } = difference;
  if (change === 'removed' || (before?.['quorum'] ?? terms?.['quorum']) === undefined) return undefined;
  // The terms of a rule's fact are its fields as written.
  const old = before as WrittenItem<'rules'> | undefined;
  const rule = { ...terms, id: name } as WrittenItem<'rules'>;
  const clause = rule.quorum === undefined ? '' : `; ${context.voters.clauseOn(ruleBallot(rule))}`;
  if (losesQuorum(difference, context)) return { rank: 'weaker control', clause };
  if (old === undefined) return { rank: 'wider access', clause };
  if (namesNewGroup(old.quorum, rule.quorum)) return { rank: 'new power', clause };
  const wider = [...fewer(old.operations, rule.operations), ...fewerKeys(old.keys, rule.keys)];
  return wider.length > 0 ? { rank: 'wider access', clause } : undefined;
}

function losesQuorum(difference: FactDifference, { gainingRules }: Context): boolean {
  const old = difference.before?.['quorum'];
  const next = difference.terms?.['quorum'];
  if (!isMap(old) || !changedTerms(difference).includes('quorum')) return false;
  if (!isMap(next) || !impliesQuorum(next, old)) return true;
  // The seats are as strict as before, so a gain comes from another term, such as a shorter wait.
  return gainingRules.has(difference.name);
}

/** The search covers the other settings: it follows them to the keys and rules that they apply to. */
function widerSetting({ name }: FactDifference, context: Context): Consequence | undefined {
  if (name === 'clock') return widerClock(context);
  return name === 'weights' ? otherWeights(context) : undefined;
}

function widerClock({ before, after }: Context): Consequence | undefined {
  if (widenings(CLOCK, before.clock, after.clock).length === 0) return undefined;
  const doubtOf = ({ clock }: WrittenPolicy): string => clock?.maxDoubt ?? DEFAULT_DURATIONS.maxDoubt;
  return {
    rank: 'wider access',
    clause: `; so every workload under a time window keeps its access while a broker's clock may be off by ${doubtOf(after)}, instead of ${doubtOf(before)}`,
  };
}

function otherWeights({ before, after }: Context): Consequence {
  const onlyIn = ({ weights = [] }: WrittenPolicy, other: WrittenPolicy, verb: string): string[] => {
    const shared = new Set(other.weights?.map(canonical));
    const own = weights.filter((entry) => !shared.has(canonical(entry)));
    return own.map(({ workloads, weight }) => `; the weight ${weight} ${verb} to ${workloads.join(', ')}`);
  };
  const shares = [...onlyIn(after, before, 'now applies'), ...onlyIn(before, after, 'no longer applies')];
  return {
    rank: 'wider access',
    clause: `${shares.join('')}; so these workloads, or the others, get more of a busy token`,
  };
}
