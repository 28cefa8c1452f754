/** Decides whether rules admit a caller to a request that was already made, whose content and time are not known. */

import { mayBe } from '../condition/possible-value.ts';
import type { Path } from '../condition/whole-reads.ts';
import type { ClaimName } from '../decision.ts';
import { delegatingSubject } from '../names/identity-facts.ts';
import { coveredOperations } from '../operations.ts';
import { identityGaps } from '../rule/identity-terms.ts';
import { readSources } from '../rule/read-sources.ts';
import { CONDITION } from '../terms/condition.ts';
import { overrides } from '../terms/emergency.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { expressionsOf } from '../terms/expressions.ts';
import { NETWORKS } from '../terms/networks.ts';
import { TERMS_BY_STAGE } from '../terms/rule-terms.ts';
import type { DynamicParts } from '../terms/term.ts';
import type { CompiledRule } from './compiled-rule.ts';

type WhenMayBe = (parts: DynamicParts, wanted: boolean) => boolean;

/** In a deny rule, these leave the caller other times or other requests. */
const REQUEST_TERMS = TERMS_BY_STAGE.filter((term) => term !== NETWORKS && term !== CONDITION);

/**
 * @param rules those of one identity and key
 * @param ruleId the rule to meet. If it is not among `rules`, as after a renaming, any allow rule will do.
 */
export function admitsCaller(
  rules: readonly CompiledRule[],
  ruleId: string,
  context: EvaluationContext,
  otherClaims: readonly ClaimName[],
): boolean {
  const whenMayBe: WhenMayBe = (parts, wanted) => conditionMayBe(parts, wanted, context, otherClaims);
  const applicable = rules.filter((rule) => coveredOperations(rule).includes(context.query.operation));
  const allowing = applicable.filter(({ effect }) => effect === 'allow');
  // Without a rule, nothing tells one holder of the SPIFFE ID from another. A workload keeps its past receipts.
  if (allowing.length === 0) return true;
  const denying = applicable.filter(
    (rule) => rule.effect === 'deny' && deniesCaller(rule, context, whenMayBe),
  );
  const named = allowing.filter(({ id }) => id === ruleId);
  return (named.length > 0 ? named : allowing).some(
    (rule) =>
      allowsCaller(rule, context, whenMayBe) && denying.every((deny) => overrides(rule.loaded, deny.loaded)),
  );
}

function allowsCaller(
  { loaded, dynamic }: CompiledRule,
  context: EvaluationContext,
  whenMayBe: WhenMayBe,
): boolean {
  const parts = loaded.dynamic;
  if (parts === undefined) return true;
  if (dynamic?.networks && !dynamic.networks.has(context.decisionInputs?.peerAddress ?? '')) return false;
  if (!meetsIdentityTerms(parts, context)) return false;
  return parts.when === undefined || whenMayBe(parts, true);
}

/** Leaves out `proof`, which belongs to one request, and `max_age`, which a waiting job outlives. */
function meetsIdentityTerms(parts: DynamicParts, { query, decisionInputs }: EvaluationContext): boolean {
  const { identity } = parts;
  const terms = identity && {
    evidence: identity.evidence && { ...identity.evidence, maxAgeMs: undefined },
    needsProof: false,
    // A delegating workload owns the requests for all its subjects while it acts for none.
    subjects: delegatingSubject(decisionInputs) === undefined ? undefined : identity.subjects,
  };
  const reads = () => readSources(expressionsOf(parts));
  return identityGaps(parts.evidence, terms, query, decisionInputs, reads).length === 0;
}

function deniesCaller(
  { loaded, dynamic, algorithms }: CompiledRule,
  context: EvaluationContext,
  whenMayBe: WhenMayBe,
): boolean {
  if (algorithms?.includes(context.query.algorithm) === false) return false;
  const parts = loaded.dynamic;
  if (parts === undefined) return true;
  if (REQUEST_TERMS.some(({ deny }) => deny !== 'refused' && deny(parts) !== undefined)) return false;
  if (dynamic?.networks?.has(context.decisionInputs?.peerAddress ?? '') === false) return false;
  return parts.when === undefined || !whenMayBe(parts, false);
}

function conditionMayBe(
  { when = '', identity }: DynamicParts,
  wanted: boolean,
  context: EvaluationContext,
  otherClaims: readonly ClaimName[],
): boolean {
  const { activation, decisionInputs } = context;
  if (typeof activation === 'string') return false;
  const statements = identity?.statements ?? [];
  const isUnknown = ([variable, field]: Path): boolean => {
    if (variable === 'request') return field !== 'operation';
    if (variable === 'subject') return delegatingSubject(decisionInputs) === undefined;
    // A statement comes with one request.
    if (variable === 'claims') {
      return statements.some(({ issuer }) => field === undefined || field === issuer);
    }
    return variable === 'now';
  };
  const differs = ([variable, ...steps]: Path): boolean =>
    variable === 'claims' && otherClaims.some((claim) => steps.every((step, i) => step === claim[i]));
  return mayBe(when, wanted, { activation, isUnknown, differs });
}
