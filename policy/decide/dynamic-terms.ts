/** Evaluates the dynamic terms of a rule, which depend on the time, the evidence or the request's content. */

import type { Guard, IdentityInputs, JwtNotBefore, Limit } from '../decision.ts';
import type { NetworkSet } from '../names/network.ts';
import type { Operation } from '../operations.ts';
import type { Quorum } from '../quorum.ts';
import { exceededMaxAge, NO_PROOF } from '../rule/identity-terms.ts';
import type { TypedConstraints } from '../rule/typed-rule.ts';
import { isUsableClock, type Schedule } from '../rule/windows.ts';
import { enforcedInDryRun, MAX_DRY_RUN_MS } from '../terms/dry-run.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { LazyExpression } from '../terms/expressions.ts';
import { IDENTITY } from '../terms/identity.ts';
import { networkSetOf } from '../terms/networks.ts';
import { TERMS_BY_STAGE } from '../terms/rule-terms.ts';
import { SCHEDULE } from '../terms/schedule.ts';
import type { AllowCheck, Caller, DenyCheck, DynamicParts } from '../terms/term.ts';

const NO_GAPS: readonly string[] = [];

/** Holds the checks of only the terms that the rule has, so that the others cost a request nothing. */
export class DynamicTermsEvaluator {
  readonly limits: readonly Limit[];
  /** True if the rule has no limits, guards or quorum. */
  readonly isFree: boolean;
  readonly observeUntil: number | undefined;
  readonly quorum: Quorum | undefined;
  readonly isEmergency: true | undefined;
  readonly exceptsEmergency: true | undefined;
  readonly schedule: Schedule;
  readonly networks: NetworkSet | undefined;
  readonly hasCondition: boolean;
  readonly jwtNotBefore: JwtNotBefore | undefined;
  readonly allowsPayload: boolean;
  readonly typed: TypedConstraints;
  readonly #parts: DynamicParts;
  readonly #operations: readonly Operation[];
  #inDryRun: DynamicTermsEvaluator | undefined;
  #condition: LazyExpression | undefined;
  readonly #checks: AllowCheck[] = [];
  readonly #callerChecks: AllowCheck[] = [];
  /** The checks that depend neither on the caller nor on an expression. */
  readonly #requestChecks: AllowCheck[] = [];
  readonly #clockChecks: AllowCheck[] = [];
  readonly #scheduleCheck: AllowCheck | undefined;
  readonly #identityCheck: AllowCheck | undefined;
  readonly #denyChecks: readonly DenyCheck[];

  constructor(parts: DynamicParts, operations: readonly Operation[]) {
    this.limits = parts.limits;
    this.isFree = parts.limits.length === 0 && parts.guards.length === 0 && parts.quorum === undefined;
    this.observeUntil = parts.observeUntil;
    this.quorum = parts.quorum;
    this.isEmergency = parts.isEmergency;
    this.exceptsEmergency = parts.exceptsEmergency;
    this.schedule = parts.schedule;
    this.networks = parts.networks && networkSetOf(parts.networks);
    this.hasCondition = parts.when !== undefined;
    this.jwtNotBefore = parts.typed.jwt?.notBefore;
    this.allowsPayload = parts.typed.jwt?.finishedPayload === true;
    this.typed = parts.typed;
    this.#parts = parts;
    this.#operations = operations;
    this.#denyChecks = TERMS_BY_STAGE.flatMap(({ deny }) => (deny === 'refused' ? [] : (deny(parts) ?? [])));
    for (const term of TERMS_BY_STAGE) {
      const check = term.allow(parts, operations);
      if (check === undefined) continue;
      this.#checks.push(check);
      if (term === SCHEDULE) this.#scheduleCheck = check;
      if (term === IDENTITY) this.#identityCheck = check;
      if (term.stage === 'caller') this.#callerChecks.push(check);
      else if (term.stage !== 'expression') this.#requestChecks.push(check);
      if (term.readsClock(parts)) this.#clockChecks.push(check);
    }
  }

  /** Returns an allow rule's unmet terms, only the first unless `all`. Appends evaluated guards to `guards`. */
  gaps(context: EvaluationContext, guards: Guard[], all: boolean): readonly string[] {
    return gapsOf(this.#checks, context, guards, all);
  }

  /** The terms that the rule enforces during its dry run. */
  get inDryRun(): DynamicTermsEvaluator {
    this.#inDryRun ??= new DynamicTermsEvaluator(enforcedInDryRun(this.#parts), this.#operations);
    return this.#inDryRun;
  }

  /** True only if `when` is false: not if it fails, or sees no claims because a statement is missing. */
  isConditionFalse(context: EvaluationContext): boolean {
    const { when, identity } = this.#parts;
    if (when === undefined) return false;
    const lacksStatement = identity?.statements && this.#identityCheck?.gaps(context, []).length;
    if (lacksStatement && /\bclaims\b/.test(when)) return false;
    this.#condition ??= new LazyExpression(when, 'condition');
    const result = this.#condition.evaluate(this.#identityCheck?.contextAfter?.(context) ?? context);
    return result.ok && result.value === false;
  }

  /** True if an allow rule's schedule does not admit the request. */
  isClosed(context: EvaluationContext): boolean {
    return this.#scheduleCheck !== undefined && this.#scheduleCheck.gaps(context, []).length > 0;
  }

  /** True if the request meets all terms of an allow rule but its schedule. */
  matchesWhenOpen(context: EvaluationContext): boolean {
    const others = this.#checks.filter((check) => check !== this.#scheduleCheck);
    return gapsOf(others, context, [], false).length === 0;
  }

  /** Returns the terms that the caller can fix, unless the rule would fail even with them fixed. */
  advice(context: EvaluationContext): readonly string[] {
    const fixable = this.callerGaps(context);
    if (fixable.length === 0 || context.decisionInputs === undefined) return fixable;
    const checks = this.#mayChangeExpressions(context) ? this.#requestChecks : this.#checks;
    return gapsOf(checks, context, [], true).every((gap) => fixable.includes(gap)) ? fixable : [];
  }

  /** Other evidence can change an expression that reads the identity. Expressions cannot read a proof or the context. */
  #mayChangeExpressions(context: EvaluationContext): boolean {
    const { when = '', guards } = this.#parts;
    const expressions = [when, ...guards.map(({ expression }) => expression)];
    if (!/\b(claims|evidence|subject)\b/.test(expressions.join())) return false;
    return this.#identityCheck?.gaps(context, []).some((gap) => gap !== NO_PROOF) === true;
  }

  /** Returns the rule's `max_age` if new hardware evidence would close `gap`. */
  exceededMaxAge(gap: string, { query, decisionInputs }: EvaluationContext): string | undefined {
    return exceededMaxAge(gap, this.#parts.identity, query.spiffeId, decisionInputs);
  }

  /** Returns the unmet terms that the caller may see and can fix: those on its identity, address and context. */
  callerGaps(context: EvaluationContext): readonly string[] {
    return gapsOf(this.#callerChecks, context, [], true);
  }

  /** Returns the terms of an allow rule that the identity does not meet, whatever it requests. */
  identityGaps(caller: Caller, facts: IdentityInputs | undefined): string[] {
    return this.#callerChecks.flatMap((check) => check.identityGaps?.(caller, facts) ?? []);
  }

  /** True if a deny rule matches. Fails closed: missing input or an evaluation error counts as a match. */
  matches(context: EvaluationContext): boolean {
    const { decisionInputs } = context;
    if (decisionInputs === undefined) return true;
    for (const check of this.#denyChecks) if (!check.matches(context, decisionInputs)) return false;
    return true;
  }

  /** Returns the reasons why a deny rule does not match, or an empty list if it does. */
  escapes(context: EvaluationContext): readonly string[] {
    const { decisionInputs } = context;
    if (decisionInputs === undefined) return [];
    const unmatched = this.#denyChecks.find((check) => !check.matches(context, decisionInputs));
    return unmatched?.escapes(context, decisionInputs) ?? [];
  }

  /** Returns the evaluation errors because of which a deny rule matches. */
  failures(context: EvaluationContext): readonly string[] {
    if (context.decisionInputs === undefined) return [];
    return this.#denyChecks.flatMap((check) => check.failure?.(context) ?? []);
  }

  /** Rechecks the time-dependent terms of an allow rule that matched earlier. */
  stillMatches(context: EvaluationContext): boolean {
    let seen = context;
    for (const check of this.#clockChecks) {
      if (check.mayChangeWithTime?.() !== false && check.gaps(seen, []).length > 0) return false;
      seen = check.contextAfter?.(seen) ?? seen;
    }
    return true;
  }

  /** False if `until` is over 14 days away, because a policy loaded without a clock skips that check. */
  isDryRunActive(context: EvaluationContext): boolean {
    const { decisionInputs } = context;
    if (this.observeUntil === undefined || decisionInputs === undefined) return false;
    const { now, clockDoubtMs } = decisionInputs;
    return (
      isUsableClock(now, clockDoubtMs, context.maxUncertaintyMs) &&
      now + clockDoubtMs < this.observeUntil &&
      now - clockDoubtMs >= this.observeUntil - MAX_DRY_RUN_MS
    );
  }
}

function gapsOf(
  checks: readonly AllowCheck[],
  context: EvaluationContext,
  guards: Guard[],
  all: boolean,
): readonly string[] {
  let gaps = NO_GAPS;
  let seen = context;
  for (const check of checks) {
    const found = check.gaps(seen, guards);
    if (found.length > 0) {
      if (!all) return found;
      gaps = gaps.concat(found);
    }
    seen = check.contextAfter?.(seen) ?? seen;
  }
  return gaps;
}
