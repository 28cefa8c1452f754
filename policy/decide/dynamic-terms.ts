/** Evaluates the dynamic terms of a rule, which depend on the time, the evidence or the request's content. */

import {
  Activation,
  compileExpression,
  type Evaluation,
  type Expression,
  type ExpressionKind,
} from '../condition/expression.ts';
import { FactsError } from '../condition/facts.ts';
import type { DecisionInputs, Guard, IdentityInputs, JwtNotBefore, KeyUseQuery, Limit } from '../decision.ts';
import { type DynamicParts, MAX_DRY_RUN_MS } from '../load/load-rule.ts';
import type { AppraisedEvidence } from '../names/attested.ts';
import type { Quorum } from '../quorum.ts';
import { contextGaps } from '../rule/context-terms.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import {
  identityGaps,
  NO_PROOF,
  type StatementTerm,
  selectStatement,
  statementsFrom,
} from '../rule/identity-terms.ts';
import { type ReadSources, readSources } from '../rule/read-sources.ts';
import { typedGaps } from '../rule/typed-rule.ts';
import {
  describeClosed,
  isAlwaysOpen,
  isDefinitelyOpen,
  isPossiblyOpen,
  isUsableClock,
  type Schedule,
} from '../rule/windows.ts';

/** The evaluation context of one request. It lives for a single decision. */
export class EvaluationContext {
  readonly question: KeyUseQuery;
  readonly circumstances: DecisionInputs | undefined;
  readonly maxDoubtMs: number;
  readonly #statements: readonly AppraisedEvidence[] | undefined;
  #activation: Activation | string | undefined;

  /** `question.spiffeId` and `question.key` must be well-formed. */
  constructor(question: KeyUseQuery, maxDoubtMs: number, statements?: readonly AppraisedEvidence[]) {
    this.#statements = statements;
    this.question = question;
    this.circumstances = question.circumstances;
    this.maxDoubtMs = maxDoubtMs;
  }

  at(now: number, clockDoubtMs: number): EvaluationContext {
    const { circumstances } = this;
    if (circumstances === undefined) return this;
    return new EvaluationContext(
      { ...this.question, circumstances: { ...circumstances, now, clockDoubtMs } },
      this.maxDoubtMs,
    );
  }

  /** The request's CEL variables, or the reason why they are unavailable. */
  get activation(): Activation | string {
    this.#activation ??= this.#activate();
    return this.#activation;
  }

  #activate(): Activation | string {
    const { circumstances } = this;
    if (circumstances === undefined) return 'the request is not known';
    const { now, clockDoubtMs } = circumstances;
    try {
      return new Activation(
        this.question,
        now,
        isUsableClock(now, clockDoubtMs, this.maxDoubtMs),
        this.#statements,
      );
    } catch (error) {
      if (error instanceof FactsError || error instanceof RangeError)
        return 'the request cannot be evaluated';
      throw error;
    }
  }
}

/** The loader has checked that it compiles. Compiling ten thousand at once would stall the broker during a reload. */
class LazyExpression {
  readonly #text: string;
  readonly #kind: ExpressionKind;
  #compiled: Expression | string | undefined;

  constructor(text: string, kind: ExpressionKind) {
    this.#text = text;
    this.#kind = kind;
  }

  evaluate(view: EvaluationContext): Evaluation {
    const { activation } = view;
    if (typeof activation === 'string') return { ok: false, message: activation };
    const compiled = this.#expression();
    return typeof compiled === 'string' ? { ok: false, message: compiled } : compiled.evaluate(activation);
  }

  get usesNow(): boolean {
    const compiled = this.#expression();
    return typeof compiled === 'string' || compiled.usesNow;
  }

  #expression(): Expression | string {
    if (this.#compiled === undefined) {
      const result = compileExpression(this.#text, this.#kind);
      this.#compiled = result.ok ? result.expression : result.message;
    }
    return this.#compiled;
  }
}

interface CompiledGuard {
  readonly id: string;
  readonly kind: 'monotonic' | 'unique';
  readonly expression: LazyExpression;
}

export class DynamicTermsEvaluator {
  readonly limits: readonly Limit[];
  /** True if the rule has no limits, guards or quorum. */
  readonly isFree: boolean;
  readonly observeUntil: number | undefined;
  readonly quorum: Quorum | undefined;
  readonly jwtNotBefore: JwtNotBefore | undefined;
  readonly allowsPayload: boolean;
  readonly #schedule: Schedule;
  readonly #isAlwaysOpen: boolean;
  readonly #parts: DynamicParts;
  readonly #when: LazyExpression | undefined;
  readonly #guards: readonly CompiledGuard[];
  readonly #statements: readonly (readonly [StatementTerm, LazyExpression])[] | undefined;
  #readSources: ReadSources | undefined;

  constructor(parts: DynamicParts) {
    this.limits = parts.limits;
    this.isFree = parts.limits.length === 0 && parts.guards.length === 0 && parts.quorum === undefined;
    this.observeUntil = parts.observeUntil;
    this.quorum = parts.quorum;
    this.jwtNotBefore = parts.typed.jwt?.notBefore;
    this.allowsPayload = parts.typed.jwt?.finishedPayload === true;
    this.#parts = parts;
    this.#schedule = parts.schedule;
    this.#isAlwaysOpen = isAlwaysOpen(parts.schedule);
    this.#when = parts.when === undefined ? undefined : new LazyExpression(parts.when, 'condition');
    this.#statements = parts.identity?.statements?.map((term) => [
      term,
      new LazyExpression(term.subject, 'unique'),
    ]);
    this.#guards = parts.guards.map(({ id, kind, expression }) => ({
      id,
      kind,
      expression: new LazyExpression(expression, kind),
    }));
  }

  /** Returns an allow rule's unmet terms, only the first unless `all`. Appends evaluated guards to `guards`. */
  gaps(view: EvaluationContext, guards: Guard[], all: boolean): readonly string[] {
    const gaps: string[] = [];
    const isDone = (): boolean => !all && gaps.length > 0;
    gaps.push(...this.#timeGaps(view));
    if (isDone()) return gaps;
    gaps.push(...this.callerGaps(view));
    if (isDone()) return gaps;
    gaps.push(...typedGaps(this.#parts.typed, view.question.operation, view.circumstances));
    if (isDone()) return gaps;
    gaps.push(...this.#quorumGaps(view));
    if (isDone()) return gaps;
    const stated = this.#withStatements(view, []);
    gaps.push(...this.#conditionGaps(stated));
    if (isDone()) return gaps;
    for (const guard of this.#guards) {
      const result = guard.expression.evaluate(stated);
      if (!result.ok) gaps.push(`guard ${guard.kind} failed: ${result.message}`);
      else if (typeof result.value !== 'boolean')
        guards.push({ id: guard.id, kind: guard.kind, value: result.value });
    }
    return gaps;
  }

  /** Returns the terms that the caller can fix, unless the rule would fail even with them fixed. */
  advice(view: EvaluationContext): readonly string[] {
    const fixable = this.callerGaps(view);
    if (fixable.length === 0 || view.circumstances === undefined) return fixable;
    // Other evidence can change an expression that reads the identity. Expressions cannot read a proof or the context.
    const { when = '', guards } = this.#parts;
    const mayChange =
      fixable.some((gap) => gap !== NO_PROOF && !gap.startsWith('context ')) &&
      /\b(claims|evidence|subject)\b/.test([when, ...guards.map(({ expression }) => expression)].join());
    const isFixable = (gap: string): boolean =>
      fixable.includes(gap) || (mayChange && /^(condition|guard) /.test(gap));
    return this.gaps(view, [], true).every(isFixable) ? fixable : [];
  }

  /** Returns the unmet terms that the caller may see and can fix: those on its identity and its context. */
  callerGaps(view: EvaluationContext): string[] {
    const gaps = this.#evidenceGaps(view.question, view.circumstances);
    this.#withStatements(view, gaps);
    return gaps.concat(contextGaps(this.#parts.context, view.circumstances));
  }

  /** Returns a view with the claims of the statements that meet `statements`. Appends the unmet terms to `gaps`. */
  #withStatements(view: EvaluationContext, gaps: string[]): EvaluationContext {
    if (this.#statements === undefined) return view;
    const selected: AppraisedEvidence[] = [];
    for (const [term, subject] of this.#statements) {
      const result = subject.evaluate(view);
      const found = result.ok
        ? selectStatement(term, String(result.value), view.circumstances!)
        : `the subject for a statement from ${term.issuer} is not known: ${result.message}`;
      if (typeof found === 'string') gaps.push(found);
      else selected.push(found);
    }
    return new EvaluationContext(view.question, view.maxDoubtMs, selected);
  }

  /** Returns the terms of an allow rule that the identity does not meet, whatever it requests. */
  identityGaps(caller: Pick<KeyUseQuery, 'spiffeId' | 'actor'>, facts: IdentityInputs | undefined): string[] {
    const absent = (this.#statements ?? []).filter(
      ([{ issuer }]) => statementsFrom(issuer, facts).length === 0,
    );
    return this.#evidenceGaps(caller, facts).concat(
      absent.map(([{ issuer }]) => `a statement from ${issuer} is missing`),
    );
  }

  /** Returns the `evidence`, `proof` and `subjects` terms of an allow rule that the identity does not meet. */
  #evidenceGaps(
    caller: Pick<KeyUseQuery, 'spiffeId' | 'actor'>,
    facts: IdentityInputs | undefined,
  ): string[] {
    const { evidence, identity, when = '', guards } = this.#parts;
    return identityGaps(evidence, identity, caller, facts, () => {
      this.#readSources ??= readSources([
        when,
        ...guards.map(({ expression }) => expression),
        ...(identity?.statements ?? []).map(({ subject }) => subject),
      ]);
      return this.#readSources;
    });
  }

  /** True if a deny rule matches. Fails closed: missing input or an evaluation error counts as a match. */
  matches(view: EvaluationContext): boolean {
    const { circumstances } = view;
    if (circumstances === undefined) return true;
    return this.#isPossiblyOpen(circumstances, view.maxDoubtMs) && !this.#isSurelyFalse(view);
  }

  /** Returns the reasons why a deny rule does not match, or an empty list if it does. */
  escapes(view: EvaluationContext): readonly string[] {
    const { circumstances } = view;
    if (circumstances === undefined || this.matches(view)) return [];
    if (this.#isPossiblyOpen(circumstances, view.maxDoubtMs)) return ['condition is false'];
    const { now, clockDoubtMs } = circumstances;
    return describeClosed(this.#schedule, now, clockDoubtMs, view.maxDoubtMs);
  }

  /** Rechecks the time-dependent terms of an allow rule that matched earlier. */
  stillMatches(view: EvaluationContext): boolean {
    if (this.#timeGaps(view).length > 0) return false;
    const ages = this.#parts.identity?.evidence?.maxAgeMs !== undefined;
    if (ages && this.identityGaps(view.question, view.circumstances).length > 0) return false;
    const gaps: string[] = [];
    const stated = this.#withStatements(view, gaps);
    return gaps.length === 0 && (this.#when?.usesNow !== true || this.#conditionGaps(stated).length === 0);
  }

  /** False if `until` is over 14 days away, because a policy loaded without a clock skips that check. */
  isDryRunActive(view: EvaluationContext): boolean {
    const { circumstances } = view;
    if (this.observeUntil === undefined || circumstances === undefined) return false;
    const { now, clockDoubtMs } = circumstances;
    return (
      isUsableClock(now, clockDoubtMs, view.maxDoubtMs) &&
      now + clockDoubtMs < this.observeUntil &&
      now - clockDoubtMs >= this.observeUntil - MAX_DRY_RUN_MS
    );
  }

  #isPossiblyOpen({ now, clockDoubtMs }: DecisionInputs, maxDoubtMs: number): boolean {
    return this.#isAlwaysOpen || isPossiblyOpen(this.#schedule, now, clockDoubtMs, maxDoubtMs);
  }

  #isSurelyFalse(view: EvaluationContext): boolean {
    if (this.#when === undefined) return false;
    const result = this.#when.evaluate(view);
    return result.ok && result.value === false;
  }

  #timeGaps(view: EvaluationContext): readonly string[] {
    if (this.#isAlwaysOpen) return [];
    const { circumstances } = view;
    if (circumstances === undefined) return ['the time is not known'];
    const { now, clockDoubtMs } = circumstances;
    if (isDefinitelyOpen(this.#schedule, now, clockDoubtMs, view.maxDoubtMs)) return [];
    return describeClosed(this.#schedule, now, clockDoubtMs, view.maxDoubtMs);
  }

  /** Approvers must be able to see the content, unless the quorum is `blind` or they approve a list of digests. */
  #quorumGaps({ circumstances }: EvaluationContext): readonly string[] {
    if (this.quorum === undefined) return [];
    if (circumstances === undefined)
      return [`the request's content is not known, and it needs ${describeQuorum(this.quorum)}`];
    if (circumstances.content !== 'digest' || this.quorum.blind || this.quorum.covers === 'manifest')
      return [];
    return ['approvers cannot inspect a digest: send the message, or set `blind: true` in the quorum'];
  }

  #conditionGaps(view: EvaluationContext): readonly string[] {
    if (this.#when === undefined) return [];
    const result = this.#when.evaluate(view);
    if (!result.ok) return [`condition failed: ${result.message}`];
    return result.value === true ? [] : ['condition is false'];
  }
}
