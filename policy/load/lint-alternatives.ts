/** Warns about allow rules that look as if they applied together. They are alternatives: a request needs only one. */

import type { Limit } from '../decision.ts';
import type { Quorum } from '../quorum.ts';
import { branchesOf } from '../rule/seats.ts';
import type { Report } from '../source/report.ts';
import type { Tenant } from '../tenant.ts';
import { isForEmergencies } from '../terms/emergency.ts';
import { sortedQuorum } from '../terms/sorted.ts';
import { keyUsesOverlap, rulesOverlap } from './lint-rules.ts';
import type { LoadedRule } from './load-rule.ts';
import { ruleSearch, warnOfIncomplete } from './rule-search.ts';
import { type FoundPair, findPair, type TermOverlaps } from './term-overlap.ts';

type TenantOf = (id: string) => Tenant | undefined;

/** Each of these counts the uses of all of a rule's workloads together. */
const ACROSS_WORKLOADS: ReadonlySet<Limit['by']> = new Set(['key', 'rule', 'trust-domain']);

export function warnOfAlternatives(
  rules: readonly LoadedRule[],
  tenantOf: TenantOf,
  overlaps: TermOverlaps,
  report: Report,
): void {
  const enforced = rules.filter(({ dynamic }) => dynamic !== undefined && dynamic.observeUntil === undefined);
  // An emergency rule is meant to be an alternative to the ordinary ones.
  for (const alike of Map.groupBy(enforced, ({ dynamic }) => isForEmergencies(dynamic)).values()) {
    warnOfDifferentQuorums(alike, overlaps, report);
    // Rules can share a limit only within one file.
    for (const ofFile of Map.groupBy(alike, ({ id }) => tenantOf(id)).values()) {
      warnOfSeparateLimits(ofFile, overlaps, report);
    }
  }
}

/** Warns at the earlier rule. The platform's rules come first, so a tenant's owners never see one of them named. */
function warnOfDifferentQuorums(rules: readonly LoadedRule[], overlaps: TermOverlaps, report: Report): void {
  const votes = new Map<LoadedRule, string>();
  for (const rule of rules) {
    if (rule.dynamic?.quorum !== undefined) votes.set(rule, requiredVotes(rule.dynamic.quorum));
  }
  const groups = groupRepeats([...votes.keys()], (rule) => [votes.get(rule), rule.workloads]);
  const find = ruleSearch(
    [...groups.keys()],
    ['keys', 'workloads'],
    warnOfIncomplete('different quorums', report),
  );
  for (const [rule, repeats] of groups) {
    const pair = findPair(find, rule, (other) => {
      if (other.index <= rule.index || votes.get(other) === votes.get(rule)) return undefined;
      if (!rulesOverlap(rule, other)) return undefined;
      return overlaps.between(repeats, groups.get(other) ?? [], 'same caller');
    });
    if (pair === undefined) continue;
    const [earlier, later] = inFileOrder(pair);
    const match = pair.overlap === 'certain' ? 'match' : 'may match';
    report.warn(
      ['rules', earlier.index, 'quorum'],
      `the rules \`${earlier.id}\` and \`${later.id}\` ${match} some of the same requests with different quorums: a request goes to the approvers of only one rule, which may be the weaker one; write one rule, with \`quorum.any\` to accept either quorum or \`quorum.all\` to require both`,
    );
  }
}

function inFileOrder({ a, b }: FoundPair): [LoadedRule, LoadedRule] {
  return a.index < b.index ? [a, b] : [b, a];
}

function requiredVotes(quorum: Quorum): string {
  return JSON.stringify([branchesOf(sortedQuorum(quorum)), quorum.waitMs]);
}

/** Warns if a workload can use a key under the limits of two rules, or if two rules limit the key's total. */
function warnOfSeparateLimits(rules: readonly LoadedRule[], overlaps: TermOverlaps, report: Report): void {
  const limited = rules.filter((rule) => limitsOf(rule).length > 0);
  const ofWorkloads = groupRepeats(limited, (rule) => [counterIds(rule), rule.workloads]);
  const ofTotals = groupRepeats(limited.filter(limitsTotal), counterIds);
  const incomplete = warnOfIncomplete('separate limits', report);
  const findOfWorkload = ruleSearch([...ofWorkloads.keys()], ['keys', 'workloads'], incomplete);
  const findOfTotal = ruleSearch([...ofTotals.keys()], ['keys'], incomplete);
  for (const [rule, repeats] of ofWorkloads) {
    const isSeparate = (other: LoadedRule): boolean =>
      other.index < rule.index && countsSeparately(rule, other);
    const inTotal = (other: LoadedRule): FoundPair | undefined => {
      if (!isSeparate(other)) return undefined;
      return overlaps.between(ofTotals.get(rule) ?? [], ofTotals.get(other) ?? [], 'any callers');
    };
    const forWorkload = (other: LoadedRule): FoundPair | undefined => {
      if (!isSeparate(other) || !rulesOverlap(rule, other)) return undefined;
      return overlaps.between(repeats, ofWorkloads.get(other) ?? [], 'same caller');
    };
    const ofTotal = ofTotals.has(rule) ? findPair(findOfTotal, rule, inTotal) : undefined;
    const pair = ofTotal ?? findPair(findOfWorkload, rule, forWorkload);
    if (pair === undefined) continue;
    const [earlier, later] = inFileOrder(pair);
    const addUp = pair.overlap === 'certain' ? 'add up' : 'may add up';
    report.warn(
      ['rules', later.index, 'limits'],
      `the rules \`${earlier.id}\` and \`${later.id}\` each limit the same key separately, so their limits ${addUp}: to count together, define a named limit under the top-level \`limits\` and use it in both`,
    );
  }
}

function countsSeparately(a: LoadedRule, b: LoadedRule): boolean {
  if (!keyUsesOverlap(a, b)) return false;
  const shared = counterIds(b);
  return !limitsOf(a).some(({ id }) => shared.includes(id));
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

/** Groups the rules that match the same key uses and agree in `terms` under the first, so that many cost one search. */
function groupRepeats(
  rules: readonly LoadedRule[],
  terms: (rule: LoadedRule) => unknown,
): Map<LoadedRule, LoadedRule[]> {
  const first = new Map<string, LoadedRule>();
  return Map.groupBy(rules, (rule) => {
    const { keys, operations, algorithms, dynamic } = rule;
    return first.getOrInsert(
      JSON.stringify([keys, operations, algorithms, dynamic?.typed, terms(rule)]),
      rule,
    );
  });
}
