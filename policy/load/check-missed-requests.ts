/** Refuses a rule that a mistake keeps from the requests that it was written to restrict. */

import { OPERATION_ALGORITHMS, type Operation } from '../operations.ts';
import { type Pattern, patternsOverlap } from '../rule/pattern.ts';
import type { Report } from '../source/report.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { TenantOf } from './check-alternatives.ts';
import type { LoadedRule } from './load-rule.ts';
import { isOrdinary, isStrict } from './strict-rule.ts';

/** @param trustDomains all that the broker serves; undefined if they are not known */
export function checkMissedRequests(
  rules: readonly LoadedRule[],
  trustDomains: readonly string[] | undefined,
  tenantOf: TenantOf,
  report: Report,
): void {
  for (const ofFile of Map.groupBy(rules, ({ id }) => tenantOf(id)).values()) {
    if (trustDomains !== undefined) checkTrustDomains(ofFile, trustDomains, report);
    for (const rule of ofFile.filter(isStrict)) checkAlgorithms(rule, report);
  }
}

/** Returns the operations that none of the rule's algorithms supports. */
export function unmatchedOperations({ operations, algorithms }: LoadedRule): Operation[] {
  if (algorithms === undefined) return [];
  return operations.filter(
    (operation) => !OPERATION_ALGORITHMS[operation].some((one) => algorithms.includes(one)),
  );
}

/** Another rule can allow such an operation with its own algorithms, and the two would not count as overlapping. */
function checkAlgorithms(rule: LoadedRule, report: Report): void {
  for (const operation of unmatchedOperations(rule)) {
    report.refuseIfNew(
      ['unmatched-operation', rule.id, operation],
      ['rules', rule.index, 'algorithms'],
      `the terms of the rule \`${rule.id}\` never apply to ${operation}: add an algorithm that supports it to \`algorithms\`, or remove it from \`operations\``,
    );
  }
}

/**
 * Rules for a partner may precede its entry in lastmile.yaml, and outlast it. So a trust domain counts as misspelt
 * only if no other allow rule names it.
 */
function checkTrustDomains(rules: readonly LoadedRule[], served: readonly string[], report: Report): void {
  const allowing = new Map<string, Set<LoadedRule>>();
  for (const rule of rules.filter(({ effect }) => effect === 'allow')) {
    for (const pattern of rule.workloads) {
      allowing.getOrInsertComputed(domainOf(pattern), () => new Set()).add(rule);
    }
  }
  for (const rule of rules.filter((one) => one.effect === 'deny' || isStrict(one))) {
    for (const [i, pattern] of rule.workloads.entries()) {
      const domain = domainOf(pattern);
      const isNamed =
        allowing
          .get(domain)
          ?.values()
          .some((other) => other !== rule) ?? false;
      if (served.includes(domain) || isNamed) continue;
      if (rule.effect === 'allow' && !isServedOtherwise(rule, pattern, rules)) continue;
      report.refuseIfNew(
        ['unserved-trust-domain', rule.id, domain],
        ['rules', rule.index, 'workloads', i],
        `the rule \`${rule.id}\` restricts nobody in ${quoteSource(domain)}: change that trust domain to ${served.join(' or ')}, or first add it to \`trust_domains\` in lastmile.yaml`,
      );
    }
  }
}

/** True if another rule allows the same use to the pattern's path in another trust domain. */
function isServedOtherwise(rule: LoadedRule, pattern: Pattern, rules: readonly LoadedRule[]): boolean {
  const sharesPath = (other: Pattern): boolean =>
    patternsOverlap(other, { ...pattern, exact: false, segments: pattern.segments.with(0, '*') });
  return rules.some(
    (other) =>
      other !== rule &&
      isOrdinary(other) &&
      other.operations.some((operation) => rule.operations.includes(operation)) &&
      other.keys.some((key) => rule.keys.some((own) => patternsOverlap(key, own))) &&
      other.workloads.some(sharesPath),
  );
}

function domainOf({ segments }: Pattern): string {
  return segments[0] ?? '';
}
