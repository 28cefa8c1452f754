/** Evaluates one rule: whether it applies to a request, how it ranks among allow rules, and why it does not match. */

import { ALGORITHMS, canonicalAlgorithmName } from '../../hsm-adapters/algorithms.ts';
import type { Decision, KeyUseQuery, RuleVerdict } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { formatDuration } from '../names/duration.ts';
import { isKeyName, isReservedKeyName } from '../names/key-name.ts';
import { coveredOperations, type Operation } from '../operations.ts';
import { describeAlternatives } from '../rule/alternatives.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { matchesPattern, spiffeIdSegments } from '../rule/pattern.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { EvaluationContext } from '../terms/evaluation-context.ts';
import type { DynamicTermsEvaluator } from './dynamic-terms.ts';

/** Includes the empty string, for operations without an algorithm and for callers that specify none. */
export const KNOWN_ALGORITHMS: ReadonlySet<string> = new Set(['', ...ALGORITHMS]);

export interface CompiledRule extends Omit<LoadedRule, 'dynamic'> {
  readonly loaded: LoadedRule;
  readonly decision: Decision;
  readonly dynamic: DynamicTermsEvaluator | undefined;
}

/** Allow rules are tried in this order, least demanding first. */
const RANKS = [
  'unconditional',
  'conditional',
  'limits',
  'dry-run',
  'approvals',
  'break-glass',
  'emergency',
] as const;

function rankOf({ dynamic }: CompiledRule): (typeof RANKS)[number] {
  if (dynamic === undefined) return 'unconditional';
  if (dynamic.quorum !== undefined) return dynamic.quorum.emergency ? 'emergency' : 'approvals';
  if (dynamic.isEmergency) return 'break-glass';
  if (dynamic.observeUntil !== undefined) return 'dry-run';
  return dynamic.isFree ? 'conditional' : 'limits';
}

export function byRank(a: CompiledRule, b: CompiledRule): number {
  return RANKS.indexOf(rankOf(a)) - RANKS.indexOf(rankOf(b));
}

/** Checks only the operation and algorithm. The indexes have already matched the workload and key. */
export function appliesToOperation(rule: CompiledRule, operation: Operation, algorithm: string): boolean {
  return coveredOperations(rule).includes(operation) && algorithmMatches(rule, algorithm);
}

/** A freeze only restricts. It never disables a deny rule, even if a later policy reuses the frozen id for one. */
function isFrozen({ id, effect }: CompiledRule, { frozenRules }: KeyUseQuery): boolean {
  return effect === 'allow' && frozenRules?.has(id) === true;
}

function isStale({ freshnessMs }: CompiledRule, { viewAgeMs = 0 }: KeyUseQuery): boolean {
  return freshnessMs !== undefined && viewAgeMs > freshnessMs;
}

/** True if the rule is frozen or its `freshness` is exceeded. It then allows nothing; other rules are unaffected. */
export function isRuleDisabled(rule: CompiledRule, query: KeyUseQuery): boolean {
  return isFrozen(rule, query) || isStale(rule, query);
}

export const NO_PAYLOAD = 'a finished payload needs `jwt.finishedPayload: true`';

/** Deny rules always apply to a finished JWT payload. An allow rule must opt in, even during a dry run. */
export function appliesToPayload({ effect, dynamic }: CompiledRule): boolean {
  return effect === 'deny' || dynamic?.allowsPayload === true;
}

/** True if the deny rule matches. The rule must already apply to the request. */
export function denyRuleMatches(rule: CompiledRule, context: EvaluationContext): boolean {
  return rule.dynamic === undefined || rule.dynamic.matches(viewFor(rule, context));
}

/** A rule that covers `decrypt-raw` only through `decrypt` sees `decrypt` in `request.operation`. */
function viewFor(rule: CompiledRule, context: EvaluationContext): EvaluationContext {
  return context.query.operation === 'decrypt-raw' && !rule.operations.includes('decrypt-raw')
    ? new EvaluationContext({ ...context.query, operation: 'decrypt' }, context.maxUncertaintyMs)
    : context;
}

/** Fails closed: an unknown algorithm never satisfies an allow rule's `algorithms`, and always matches a deny's. */
function algorithmMatches(rule: CompiledRule, algorithm: string): boolean {
  if (rule.algorithms === undefined || rule.algorithms.includes(algorithm)) return true;
  return rule.effect === 'deny' && (algorithm === '' || !KNOWN_ALGORITHMS.has(algorithm));
}

/** Returns every reason why the rule does not match, for `explain`. */
export function verdictOf(rule: CompiledRule, asked: EvaluationContext): RuleVerdict {
  const { query } = asked;
  const view = viewFor(rule, asked);
  const missing: string[] = [];
  const id = spiffeIdOrUndefined(query.spiffeId);
  if (id === undefined || id.segments.length === 0) missing.push('workload is not a SPIFFE ID');
  else if (!rule.workloads.some((pattern) => matchesPattern(pattern, spiffeIdSegments(id)))) {
    missing.push('workload does not match');
  }
  if (query.operation === 'random') {
    if (query.key !== '') missing.push('random uses no key');
  } else if (!isKeyName(query.key)) missing.push('key is not a key name');
  else if (isReservedKeyName(query.key)) missing.push('key is reserved for the broker');
  else if (!rule.keys.some((pattern) => matchesPattern(pattern, query.key.split('/'))))
    missing.push('key does not match');
  if (!coveredOperations(rule).includes(query.operation)) {
    missing.push(`operation ${query.operation} is not among ${operationsText(rule)}`);
  }
  if (!algorithmMatches(rule, canonicalAlgorithmName(query.algorithm))) {
    const asked =
      query.algorithm === ''
        ? 'no algorithm is specified, but it must be one of'
        : `algorithm ${query.algorithm} is not among`;
    missing.push(`${asked} ${rule.algorithms?.join(', ')}`);
  }
  if (query.decisionInputs?.content === 'payload' && !appliesToPayload(rule)) missing.push(NO_PAYLOAD);
  if (isFrozen(rule, query)) missing.push('the rule is frozen');
  if (isStale(rule, query))
    missing.push(`the broker's local replica is older than freshness: ${formatDuration(rule.freshnessMs!)}`);
  const { dynamic } = rule;
  if (missing.length > 0 || dynamic === undefined) {
    return { rule: rule.id, effect: rule.effect, matched: missing.length === 0, missing };
  }
  if (rule.effect === 'deny') return denyVerdict(rule.id, dynamic, view);
  const gaps = dynamic.gaps(view, [], true);
  if (gaps.length === 0 && dynamic.quorum !== undefined) {
    const needs = [`needs ${describeQuorum(dynamic.quorum)}`, ...describeAlternatives(rule)];
    return { rule: rule.id, effect: 'allow', matched: true, missing: needs };
  }
  if (gaps.length === 0) {
    return { rule: rule.id, effect: 'allow', matched: true, missing: describeAlternatives(rule) };
  }
  const enforced = dynamic.isDryRunActive(view) ? dynamic.inDryRun.gaps(view, [], true) : gaps;
  return {
    rule: rule.id,
    effect: 'allow',
    matched: enforced.length === 0,
    missing: gaps.map((gap) => (enforced.includes(gap) ? gap : `dry run: ${gap}`)),
  };
}

function denyVerdict(rule: string, dynamic: DynamicTermsEvaluator, view: EvaluationContext): RuleVerdict {
  const escapes = dynamic.escapes(view);
  if (escapes.length > 0) return { rule, effect: 'deny', matched: false, missing: escapes };
  return { rule, effect: 'deny', matched: true, missing: dynamic.failures(view) };
}

function operationsText({ deniesAll, operations }: CompiledRule): string {
  return deniesAll ? 'the operations that use a key' : operations.join(', ');
}

/** A deny rule can match an allowed request only if an emergency rule overrides it. */
export function withOverride(verdict: RuleVerdict, rule: CompiledRule, decision: Decision): RuleVerdict {
  if (!verdict.matched || !rule.dynamic?.exceptsEmergency || decision.effect === 'deny') return verdict;
  return { ...verdict, matched: false, missing: ['an emergency rule overrides it'] };
}
