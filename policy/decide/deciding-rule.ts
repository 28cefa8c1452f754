/**
 * One rule as it decides: whether it concerns a request, what it takes to be allowed by it, and in words why it does
 * not match.
 */

import { ALGORITHMS, currentName } from '../../hsm-adapters/algorithms.ts';
import type { Decision, KeyUseQuestion, RuleVerdict } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { formatDuration } from '../names/duration.ts';
import { isKeyName, isReservedKeyName } from '../names/key-name.ts';
import type { Operation } from '../operations.ts';
import { matchesPattern, spiffeIdSegments } from '../rule/pattern.ts';
import { quorumWords } from '../rule/quorum-words.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';

import type { RequestView, RuleAtMoment } from './rule-at-moment.ts';

/** The empty one is that of operations that have none, and of callers that name none. */
export const KNOWN_ALGORITHMS: ReadonlySet<string> = new Set(['', ...ALGORITHMS]);

export interface DecidingRule extends Omit<LoadedRule, 'dynamic'> {
  readonly decision: Decision;
  readonly dynamic: RuleAtMoment | undefined;
}

/** What it takes to be allowed by a rule, the least first: in this order allow rules are tried. */
const RANKS = ['nothing', 'nothing-at-times', 'limits', 'probation', 'approvals', 'emergency'] as const;

function rankOf({ dynamic }: DecidingRule): (typeof RANKS)[number] {
  if (dynamic === undefined) return 'nothing';
  if (dynamic.quorum !== undefined) return dynamic.quorum.emergency ? 'emergency' : 'approvals';
  if (dynamic.observeUntil !== undefined) return 'probation';
  return dynamic.isFree ? 'nothing-at-times' : 'limits';
}

export function byRank(a: DecidingRule, b: DecidingRule): number {
  return RANKS.indexOf(rankOf(a)) - RANKS.indexOf(rankOf(b));
}

/** By operation and algorithm alone: workload and key are looked up. */
export function concerns(rule: DecidingRule, operation: Operation, algorithm: string): boolean {
  return rule.operations.includes(operation) && algorithmHolds(rule, algorithm);
}

/** A freeze only takes away: it never lifts a deny rule, which a later policy may have given the same id. */
function isFrozen({ id, effect }: DecidingRule, { frozenRules }: KeyUseQuestion): boolean {
  return effect === 'allow' && frozenRules?.has(id) === true;
}

function isStale({ freshnessMs }: DecidingRule, { viewAgeMs = 0 }: KeyUseQuestion): boolean {
  return freshnessMs !== undefined && viewAgeMs > freshnessMs;
}

/** It allows nothing at present, whoever asks; other rules hold as before. */
export function isSetAside(rule: DecidingRule, question: KeyUseQuestion): boolean {
  return isFrozen(rule, question) || isStale(rule, question);
}

/** Of a deny rule that concerns the request. */
export function isDenied({ dynamic }: DecidingRule, view: RequestView): boolean {
  return dynamic === undefined || dynamic.matches(view);
}

/** An algorithm that is not known cannot make an allow rule hold, and cannot get a caller around a deny rule. */
function algorithmHolds(rule: DecidingRule, algorithm: string): boolean {
  if (rule.algorithms === undefined || rule.algorithms.includes(algorithm)) return true;
  return rule.effect === 'deny' && (algorithm === '' || !KNOWN_ALGORITHMS.has(algorithm));
}

/** For `explain`: what was missing for the rule to match, everything at once. */
export function verdictOf(rule: DecidingRule, view: RequestView): RuleVerdict {
  const { question } = view;
  const missing: string[] = [];
  const id = spiffeIdOrUndefined(question.spiffeId);
  if (id === undefined || id.segments.length === 0) missing.push('workload is not a SPIFFE ID');
  else if (!rule.workloads.some((pattern) => matchesPattern(pattern, spiffeIdSegments(id)))) {
    missing.push('workload does not match');
  }
  if (question.operation === 'random') {
    if (question.key !== '') missing.push('random uses no key');
  } else if (!isKeyName(question.key)) missing.push('key is not a key name');
  else if (isReservedKeyName(question.key)) missing.push('key is reserved for the broker');
  else if (!rule.keys.some((pattern) => matchesPattern(pattern, question.key.split('/'))))
    missing.push('key does not match');
  if (!rule.operations.includes(question.operation)) {
    missing.push(`operation ${question.operation} is not among ${rule.operations.join(', ')}`);
  }
  if (!algorithmHolds(rule, currentName(question.algorithm))) {
    const asked =
      question.algorithm === ''
        ? 'no algorithm is named, but it must be one of'
        : `algorithm ${question.algorithm} is not among`;
    missing.push(`${asked} ${rule.algorithms?.join(', ')}`);
  }
  if (isFrozen(rule, question)) missing.push('the rule is frozen');
  if (isStale(rule, question))
    missing.push(
      `the broker's view of its cluster is older than freshness: ${formatDuration(rule.freshnessMs!)}`,
    );
  const { dynamic } = rule;
  if (missing.length > 0 || dynamic === undefined) {
    return { rule: rule.id, effect: rule.effect, matched: missing.length === 0, missing };
  }
  if (rule.effect === 'deny') {
    const escapes = dynamic.escapes(view);
    return { rule: rule.id, effect: 'deny', matched: escapes.length === 0, missing: escapes };
  }
  const gaps = dynamic.gaps(view, [], true);
  const isObserving = dynamic.isObserving(view);
  if (gaps.length === 0 && dynamic.quorum !== undefined) {
    const needs = [`needs ${quorumWords(dynamic.quorum)}`];
    return { rule: rule.id, effect: 'allow', matched: true, missing: needs };
  }
  return {
    rule: rule.id,
    effect: 'allow',
    matched: gaps.length === 0 || isObserving,
    missing: isObserving ? gaps.map((gap) => `observed only: ${gap}`) : gaps,
  };
}
