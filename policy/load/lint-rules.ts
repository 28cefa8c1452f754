/** Warns about rules that are valid but probably unintended, such as rules that never match or have no effect. */

import type { Limit } from '../decision.ts';
import { formatDuration } from '../names/duration.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import { type Operation, TYPED_OPERATIONS } from '../operations.ts';
import { matchesPattern, type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import type { Report } from '../source/report.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { TenantOf } from './check-alternatives.ts';
import { unmatchedOperations } from './check-missed-requests.ts';
import type { LoadedRule } from './load-rule.ts';
import { MAX_COVER_CHECKS, type RuleSearch, ruleSearch, warnOfIncomplete } from './rule-search.ts';
import { isOrdinary, isStrict } from './strict-rule.ts';
import { isTypedOnlyRule } from './typed-only.ts';

export interface KnownNames {
  /** The trust domain that the broker serves. Enables a warning for rules that match only other domains. */
  readonly trustDomain?: string | undefined;
  /** All that the broker serves, instead of `trustDomain`. Enables a finding for restrictions on other domains. */
  readonly trustDomains?: readonly string[] | undefined;
  /** All key names. Enables a warning for rules that match none of them, and a finding for a misspelt one. */
  readonly knownKeys?: readonly string[] | undefined;
  /** The SPIFFE IDs of all known workloads. Enables a warning for rules that match none of them. */
  readonly knownWorkloads?: readonly string[] | undefined;
  /** The evidence sources in lastmile.yaml. If set, a rule that needs other evidence or claims is an error. */
  readonly evidenceSources?: readonly EvidenceSource[] | undefined;
  /** `people_ca.prefix` in lastmile.yaml. Enables the checks of roles and approvers under it. */
  readonly peoplePrefix?: string | undefined;
}

interface LintContext extends KnownNames {
  readonly now?: number | undefined;
  readonly report: Report;
  readonly tenantOf: TenantOf;
}

/** Includes the hour that the end of daylight saving time adds. */
const MAX_PERIOD_HOURS = { day: 25, week: 169, month: 745, quarter: 2209, year: 8785 };

export function lintRules(rules: readonly LoadedRule[], context: LintContext): void {
  const denies = rules.filter((rule) => rule.effect === 'deny' && rule.dynamic === undefined);
  const unconditional = rules.filter((rule) => rule.effect === 'allow' && rule.dynamic === undefined);
  const incomplete = (what: string) => warnOfIncomplete(what, context.report);
  const both = ['keys', 'workloads'] as const;
  const findDeny = ruleSearch(denies, both, incomplete('overruled rules'));
  const findAllow = ruleSearch(unconditional, both, incomplete('rules without effect'));
  const findVoiding = ruleSearch(unconditional, both, (rule) => refuseUnproven(rule, context.report));
  const typed = rules.filter((rule) => rule.effect === 'allow' && rule.operations.some(isTyped));
  warnOfRawSigning(rules, ruleSearch(typed, ['keys'], incomplete('refused raw signing')), context.report);
  const hasExceptions = rules.some(({ dynamic }) => dynamic?.exceptsEmergency);
  const keys = context.knownKeys?.map((name) => name.split('/'));
  const workloads = context.knownWorkloads?.map((id) => id.slice('spiffe://'.length).split('/'));
  const subjects = rules
    .flatMap(({ dynamic }) => dynamic?.identity?.subjects ?? [])
    .slice(0, MAX_COVER_CHECKS / rules.length);
  for (const rule of rules) {
    // Subjects never connect, so they are not among the known workloads.
    const isOfSubjects = subjects.some((subject) =>
      rule.workloads.some((one) => patternsOverlap(subject, one)),
    );
    warnOfNames(rule, context, keys, isOfSubjects ? undefined : workloads);
    warnOfAlgorithms(rule, context.report);
    if (rule.dynamic !== undefined) {
      warnOfLimits(rule, context.report);
    }
    if (rule.effect === 'deny') continue;
    const path = ['rules', rule.index, 'id'];
    const overruler = findDeny(rule, (deny) => covers(deny, rule));
    if (overruler !== undefined) {
      context.report.warn(
        path,
        `the rule \`${rule.id}\` allows nothing: the rule \`${overruler.id}\` denies all of it`,
      );
      continue;
    }
    // An emergency rule can override a deny rule that stops an unconditional one.
    if (rule.dynamic?.isEmergency && hasExceptions) continue;
    checkEffect(rule, findAllow, findVoiding, context);
  }
}

/** A rule that a wider one replaces is harmless, unless its author relies on terms that therefore never apply. */
function checkEffect(
  rule: LoadedRule,
  findAllow: RuleSearch,
  findVoiding: RuleSearch,
  { tenantOf, report }: LintContext,
): void {
  const { dynamic } = rule;
  // An unconditional rule allows no finished payload or delegated request, and records no dry run.
  if (
    dynamic?.typed.jwt?.finishedPayload ||
    dynamic?.identity?.subjects ||
    dynamic?.observeUntil !== undefined
  ) {
    return;
  }
  const path = ['rules', rule.index, 'id'];
  const isInSameFile = ({ id }: LoadedRule): boolean => tenantOf(id) === tenantOf(rule.id);
  const fact = (other: LoadedRule): string => {
    const isHidden = tenantOf(rule.id) !== undefined && !isInSameFile(other);
    const name = isHidden ? 'a rule of the platform' : `the rule \`${other.id}\``;
    return `the rule \`${rule.id}\` has no effect: ${name} allows the same requests unconditionally`;
  };
  const voiding = hasOnlyConditions(rule)
    ? findVoiding(rule, (allow) => isInSameFile(allow) && covers(allow, rule))
    : undefined;
  if (voiding !== undefined) {
    report.refuseIfNew(
      ['void-terms', rule.id, voiding.id],
      path,
      `${fact(voiding)}; remove those workloads, keys or operations from \`${voiding.id}\`, or delete \`${rule.id}\``,
    );
    return;
  }
  // The broker holds the rules of another file to a strict rule's terms.
  const mayReplace = (allow: LoadedRule): boolean =>
    allow !== rule && (isInSameFile(allow) || !isStrict(rule));
  const wider = findAllow(rule, (allow) => mayReplace(allow) && covers(allow, rule));
  if (wider === undefined) return;
  // For two equivalent rules, warn only about the later one.
  if (wider.index < rule.index || !covers(rule, wider) || dynamic !== undefined) {
    report.warn(path, fact(wider));
  }
}

/** The id names no rule, because an unrelated edit moves the rule at which the search stops. */
function refuseUnproven({ id, index }: LoadedRule, report: Report): void {
  report.refuseIfNew(
    ['void-terms-unproven'],
    ['rules', index, 'id'],
    `cannot prove that the conditions of the rule \`${id}\` apply, because too many unconditional rules share its workloads and keys: merge those rules`,
  );
}

/** The check of overlaps judges strict rules. Like that check, this exempts `verify`, which anyone with the public key can do. */
function hasOnlyConditions(rule: LoadedRule): boolean {
  if (rule.dynamic === undefined || !isOrdinary(rule) || isStrict(rule)) return false;
  return rule.operations.some((operation) => operation !== 'verify');
}

function isTyped(operation: Operation): boolean {
  return (TYPED_OPERATIONS as readonly Operation[]).includes(operation);
}

function warnOfRawSigning(rules: readonly LoadedRule[], findTyped: RuleSearch, report: Report): void {
  for (const rule of rules) {
    if (rule.effect === 'deny' || !rule.operations.includes('sign')) continue;
    const by = findTyped(rule, ({ keys }) =>
      rule.keys.every((key) => keys.some((other) => patternCovers(other, key))),
    );
    if (by === undefined) continue;
    const who = by === rule ? 'it also allows' : `the rule \`${by.id}\` allows`;
    report.warn(
      ['rules', rule.index, 'operations'],
      `the rule \`${rule.id}\` cannot allow \`sign\`: ${who} typed signing with these keys, so they refuse raw signing unless they were created for it`,
    );
  }
}

function warnOfNames(
  rule: LoadedRule,
  { trustDomain, trustDomains = trustDomain === undefined ? [] : [trustDomain], report }: LintContext,
  keys: readonly (readonly string[])[] | undefined,
  workloads: readonly (readonly string[])[] | undefined,
): void {
  // A generated deny rule must outlast its keys and workloads, and cannot have a typing error.
  if (isTypedOnlyRule(rule)) return;
  const path = ['rules', rule.index];
  if (
    trustDomains.length > 0 &&
    rule.workloads.every((pattern) => !trustDomains.includes(pattern.segments[0]!))
  ) {
    report.warn(
      [...path, 'workloads'],
      `the rule \`${rule.id}\` never matches: only workloads of ${trustDomains.map((name) => quoteSource(name)).join(', ')} are served`,
    );
  } else if (workloads !== undefined && !matchAny(rule.workloads, workloads)) {
    report.warn([...path, 'workloads'], `the rule \`${rule.id}\` matches no known workload`);
  }
  if (keys !== undefined) warnOfKeys(rule, keys, report);
}

function warnOfKeys(rule: LoadedRule, keys: readonly (readonly string[])[], report: Report): void {
  const path = ['rules', rule.index, 'keys'];
  if (rule.keys.length > 0 && !matchAny(rule.keys, keys)) {
    report.warn(path, `the rule \`${rule.id}\` matches no existing key`);
  } else if (rule.keys.length > 1 && (rule.effect === 'deny' || isStrict(rule))) {
    for (const { text } of rule.keys.filter((pattern) => !matchAny([pattern], keys))) {
      report.warn(path, `${quoteSource(text)} in the rule \`${rule.id}\` matches no existing key`);
    }
  }
}

function matchAny(patterns: readonly Pattern[], names: readonly (readonly string[])[]): boolean {
  return patterns.some((pattern) => names.some((name) => matchesPattern(pattern, name)));
}

function warnOfAlgorithms(rule: LoadedRule, report: Report): void {
  // For these, it is a finding.
  if (rule.effect === 'deny' || isStrict(rule)) return;
  for (const operation of unmatchedOperations(rule)) {
    report.warn(
      ['rules', rule.index, 'algorithms'],
      `the rule \`${rule.id}\` never matches ${operation}: none of its algorithms supports that operation`,
    );
  }
}

function warnOfLimits(rule: LoadedRule, report: Report): void {
  const limits = rule.dynamic?.limits ?? [];
  for (const [i, limit] of limits.entries()) {
    // Other rules can reach a named limit.
    if (limit.name !== undefined) continue;
    const tighter = limits.find((other) => other !== limit && isExhaustedFirst(other, limit));
    if (tighter !== undefined) {
      report.warn(
        ['rules', rule.index, 'limits', i, 'max'],
        `the limit of ${describeLimit(limit)} is never reached: ${describeLimit(tighter)} is exhausted first`,
      );
    }
  }
}

/** True if `other` counts at least the same uses over at least as long, with no higher `max`. */
function isExhaustedFirst(other: Limit, limit: Limit): boolean {
  if (other.unit !== limit.unit || other.max > limit.max) return false;
  if (!spansPeriodOf(other, limit)) return false;
  if (other.max === limit.max && spansPeriodOf(limit, other) && other.by === limit.by) return false;
  return other.by === limit.by || other.by === 'rule';
}

/** True if each period of `limit` lies within one period of `other`. */
function spansPeriodOf(other: Limit, { perMs, calendar }: Limit): boolean {
  if (other.calendar !== undefined) {
    if (calendar?.zone !== other.calendar.zone) return false;
    // A week can straddle the end of any longer period.
    if (calendar.unit === 'week') return other.calendar.unit === 'week';
    return MAX_PERIOD_HOURS[calendar.unit] <= MAX_PERIOD_HOURS[other.calendar.unit];
  }
  if (other.perMs === undefined) return true;
  if (calendar !== undefined) return other.perMs >= MAX_PERIOD_HOURS[calendar.unit] * 3_600_000;
  return perMs !== undefined && other.perMs >= perMs;
}

function describeLimit({ max, unit, perMs, calendar }: Limit): string {
  if (calendar !== undefined) return `${max} ${unit} per ${calendar.unit}`;
  return `${max} ${unit} ${perMs === undefined ? 'for life' : `per ${formatDuration(perMs)}`}`;
}

/** True if some request matches both rules. Exact, except that it ignores whether an algorithm suits the operation. */
export function rulesOverlap(a: LoadedRule, b: LoadedRule): boolean {
  if (!a.operations.some((operation) => b.operations.includes(operation))) return false;
  if (!algorithmsOverlap(a, b)) return false;
  if (!a.keys.some((key) => b.keys.some((other) => patternsOverlap(key, other)))) return false;
  return a.workloads.some((workload) => b.workloads.some((other) => patternsOverlap(workload, other)));
}

function algorithmsOverlap({ algorithms: a }: LoadedRule, { algorithms: b }: LoadedRule): boolean {
  if (a === undefined || b === undefined) return true;
  return a.some((algorithm) => b.includes(algorithm));
}

/** True only if `wide` matches every request that `narrow` matches. */
function covers(wide: LoadedRule, narrow: LoadedRule): boolean {
  const { algorithms } = wide;
  if (!narrow.operations.every((operation) => wide.operations.includes(operation))) return false;
  if (algorithms !== undefined) {
    if (narrow.algorithms === undefined) return false;
    if (!narrow.algorithms.every((algorithm) => algorithms.includes(algorithm))) return false;
  }
  if (!narrow.workloads.every((one) => wide.workloads.some((other) => patternCovers(other, one))))
    return false;
  return narrow.keys.every((one) => wide.keys.some((other) => patternCovers(other, one)));
}
