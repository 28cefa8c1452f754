/** Warns about allow rules that look as if they applied together. They are alternatives: a request needs only one. */

import type { Limit } from '../decision.ts';
import type { Quorum } from '../quorum.ts';
import { branchesOf } from '../rule/seats.ts';
import type { Report } from '../source/report.ts';
import type { Tenant } from '../tenant.ts';
import { isForEmergencies } from '../terms/emergency.ts';
import { sortedQuorum } from '../terms/sorted.ts';
import { contentOverlaps } from './content-overlap.ts';
import { keyUsesOverlap, rulesOverlap } from './lint-rules.ts';
import type { LoadedRule } from './load-rule.ts';
import { ruleSearch, warnOfIncomplete } from './rule-search.ts';

type TenantOf = (id: string) => Tenant | undefined;

/** Each of these counts the uses of all of a rule's workloads together. */
const ACROSS_WORKLOADS: ReadonlySet<Limit['by']> = new Set(['key', 'rule', 'trust-domain']);

export function warnOfAlternatives(rules: readonly LoadedRule[], tenantOf: TenantOf, report: Report): void {
  const enforced = rules.filter(({ dynamic }) => dynamic !== undefined && dynamic.observeUntil === undefined);
  // An emergency rule is meant to be an alternative to the ordinary ones.
  for (const alike of Map.groupBy(enforced, ({ dynamic }) => isForEmergencies(dynamic)).values()) {
    warnOfDifferentQuorums(alike, report);
    // Rules can share a limit only within one file.
    for (const ofFile of Map.groupBy(alike, ({ id }) => tenantOf(id)).values()) {
      warnOfSeparateLimits(ofFile, report);
    }
  }
}

/** Warns at the earlier rule. The platform's rules come first, so a tenant's owners never see one of them named. */
function warnOfDifferentQuorums(rules: readonly LoadedRule[], report: Report): void {
  const votes = new Map<LoadedRule, string>();
  for (const rule of rules) {
    if (rule.dynamic?.quorum !== undefined) votes.set(rule, requiredVotes(rule.dynamic.quorum));
  }
  const approved = withoutRepeats([...votes.keys()], (rule) => [votes.get(rule), rule.workloads]);
  const find = ruleSearch(approved, ['keys', 'workloads'], warnOfIncomplete('different quorums', report));
  for (const rule of approved) {
    const later = find(rule, (other) => {
      if (other.index <= rule.index || votes.get(other) === votes.get(rule)) return false;
      return rulesOverlap(rule, other) && contentOverlaps(rule, other);
    });
    if (later === undefined) continue;
    report.warn(
      ['rules', rule.index, 'quorum'],
      `the rules \`${rule.id}\` and \`${later.id}\` match some of the same requests with different quorums: a request goes to the approvers of only one rule, which may be the weaker one; write one rule, with \`quorum.any\` to accept either quorum or \`quorum.all\` to require both`,
    );
  }
}

function requiredVotes(quorum: Quorum): string {
  return JSON.stringify([branchesOf(sortedQuorum(quorum)), quorum.waitMs]);
}

/** Warns if a workload can use a key under the limits of two rules, or if two rules limit the key's total. */
function warnOfSeparateLimits(rules: readonly LoadedRule[], report: Report): void {
  const limited = rules.filter((rule) => limitsOf(rule).length > 0);
  const ofWorkloads = withoutRepeats(limited, (rule) => [counterIds(rule), rule.workloads]);
  const ofTotals = withoutRepeats(limited.filter(limitsTotal), counterIds);
  const incomplete = warnOfIncomplete('separate limits', report);
  const findOfWorkload = ruleSearch(ofWorkloads, ['keys', 'workloads'], incomplete);
  const findOfTotal = ruleSearch(ofTotals, ['keys'], incomplete);
  const firstOfTotals = new Set(ofTotals);
  for (const rule of ofWorkloads) {
    const isSeparate = (other: LoadedRule): boolean =>
      other.index < rule.index && countsSeparately(rule, other);
    const ofTotal = firstOfTotals.has(rule) ? findOfTotal(rule, isSeparate) : undefined;
    const earlier =
      ofTotal ?? findOfWorkload(rule, (other) => isSeparate(other) && rulesOverlap(rule, other));
    if (earlier === undefined) continue;
    report.warn(
      ['rules', rule.index, 'limits'],
      `the rules \`${earlier.id}\` and \`${rule.id}\` each limit the same key separately, so their limits add up: to count together, define a named limit under the top-level \`limits\` and use it in both`,
    );
  }
}

function countsSeparately(a: LoadedRule, b: LoadedRule): boolean {
  if (!keyUsesOverlap(a, b)) return false;
  const shared = counterIds(b);
  if (limitsOf(a).some(({ id }) => shared.includes(id))) return false;
  return contentOverlaps(a, b);
}

function limitsOf({ dynamic }: LoadedRule): readonly Limit[] {
  return dynamic?.limits ?? [];
}

function limitsTotal(rule: LoadedRule): boolean {
  return limitsOf(rule).some(({ by }) => ACROSS_WORKLOADS.has(by));
}

/** Returns the IDs of the rule's named limits. Without any, returns those of its own limits, which no other rule has. */
function counterIds(rule: LoadedRule): string[] {
  const named = limitsOf(rule).filter(({ name }) => name !== undefined);
  return (named.length > 0 ? named : limitsOf(rule)).map(({ id }) => id);
}

/** Keeps the first of the rules that match the same key uses and agree in `terms`, so that many of them cost no search. */
function withoutRepeats(rules: readonly LoadedRule[], terms: (rule: LoadedRule) => unknown): LoadedRule[] {
  const first = new Map<string, LoadedRule>();
  for (const rule of rules) {
    const { keys, operations, algorithms, dynamic } = rule;
    const validity = [dynamic?.schedule.notBefore, dynamic?.schedule.notAfter];
    first.getOrInsert(
      JSON.stringify([keys, operations, algorithms, dynamic?.typed, validity, terms(rule)]),
      rule,
    );
  }
  return [...first.values()];
}
