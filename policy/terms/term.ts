/** Defines the interface of a rule term. `table.ts` assigns a term to each field of a rule. */

import type { LRUCache } from 'lru-cache';
import type { CompiledExpression } from '../condition/expression.ts';
import type { DecisionInputs, Guard, IdentityInputs, KeyUseQuery, Limit } from '../decision.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import type { Operation } from '../operations.ts';
import type { Quorum } from '../quorum.ts';
import type { CalendarDates } from '../rule/calendar-dates.ts';
import type { ContextTerms } from '../rule/context-terms.ts';
import type { IdentityTerms } from '../rule/identity-terms.ts';
import type { Pattern } from '../rule/pattern.ts';
import type { TypedConstraints } from '../rule/typed-rule.ts';
import type { Schedule } from '../rule/windows.ts';
import type { RuleDocument, TenantFileDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import type { EvaluationContext } from './evaluation-context.ts';

/** The terms of a rule that depend on more than the workload, key, operation and algorithm, as plain data. */
export interface DynamicParts {
  readonly schedule: Schedule;
  readonly when: string | undefined;
  /** The kinds in `evidence.has`. */
  readonly evidence: readonly string[];
  readonly identity: IdentityTerms | undefined;
  readonly context: ContextTerms | undefined;
  /** In CIDR notation, canonical and sorted. */
  readonly networks: readonly string[] | undefined;
  readonly typed: TypedConstraints;
  readonly limits: readonly Limit[];
  readonly guards: readonly LoadedGuard[];
  readonly quorum: Quorum | undefined;
  /** Set for an allow rule with `emergency`. See also `isForEmergencies`. */
  readonly isEmergency: true | undefined;
  /** Set for a deny rule that such a rule overrides. */
  readonly exceptsEmergency: true | undefined;
  /** The end of the dry run, in Unix milliseconds. Undefined if the rule is always enforced. */
  readonly observeUntil: number | undefined;
}

export interface LoadedGuard {
  readonly id: string;
  readonly kind: 'monotonic' | 'unique';
  readonly expression: string;
  /** Set above 1. It is a part of `id`. */
  readonly epoch?: number;
}

/** The policy-wide state for loading a rule. If `now` is undefined, checks against the current time are skipped. */
export interface RuleContext {
  readonly calendars: ReadonlyMap<string, readonly CalendarDates[]>;
  readonly profiles: ReadonlySet<string>;
  /** The named limits of the rule's own file. */
  readonly limits: ReadonlyMap<string, Limit>;
  readonly approvers: QuorumLoader;
  readonly sources: readonly EvidenceSource[] | undefined;
  readonly now: number | undefined;
  /** A tenant's expired dry run is enforced instead of rejected, so that it cannot block other policy changes. */
  readonly isTenant: boolean;
  readonly report: Report;
  /** Caches compilation results, because many rules share an expression. */
  readonly expressions: LRUCache<string, CompiledExpression>;
}

interface QuorumLoader {
  quorum(
    written: NonNullable<RuleDocument['quorum']>,
    path: YamlPath,
    requesters: readonly Pattern[],
    report: Report,
  ): Quorum;
  onlyRequester(groups: readonly string[], requesters: readonly Pattern[]): string | undefined;
}

export interface RulePatterns {
  readonly workloads: readonly Pattern[];
  readonly keys: readonly Pattern[];
}

/**
 * The inputs that a term can read, in the order of evaluation:
 * - `time`: the clock.
 * - `caller`: the identity, the address and the context. A denial shows these gaps to the caller, so they must be safe to reveal.
 * - `content`: the rest of the request.
 * - `expression`: the value of a CEL expression.
 */
export const STAGES = ['time', 'caller', 'content', 'expression'] as const;

export type Caller = Pick<KeyUseQuery, 'spiffeId' | 'actor'>;

/** Evaluates a term of one allow rule. */
export interface AllowCheck {
  /** Returns why the request does not meet the term, or nothing if it does. Missing input must be a gap. */
  gaps(context: EvaluationContext, guards: Guard[]): readonly string[];
  /** For a term on the identity or the address: the gaps that do not depend on the request. */
  identityGaps?(caller: Caller, facts: IdentityInputs | undefined): readonly string[];
  /** Returns the context in which the later terms are evaluated. */
  contextAfter?(context: EvaluationContext): EvaluationContext;
  /** False skips the recheck of a term that `readsClock`, because its result cannot change. */
  mayChangeWithTime?(): boolean;
}

/** Evaluates a term of one deny rule. */
export interface DenyCheck {
  /** Must be true in case of doubt or error. */
  matches(context: EvaluationContext, inputs: DecisionInputs): boolean;
  /** Returns the evaluation error that makes `matches` true, if any. */
  failure?(context: EvaluationContext): string | undefined;
  /** Says why `matches` is false. */
  escapes(context: EvaluationContext, inputs: DecisionInputs): readonly string[];
}

/** The ids that a rule takes from another section of the policy. `path` starts at the rule. */
export interface Reference {
  readonly list: Exclude<keyof TenantFileDocument, 'version'>;
  readonly ids: string | readonly string[] | undefined;
  readonly path: YamlPath;
}

/** Loads the rule fields `Field` into the parts `Part`, and gives them their meaning. Methods also get rules without the term. */
export interface Term<Field extends string, Part extends keyof DynamicParts> {
  /** Never set. It makes the compiler reject this term in the entry of any other field. */
  readonly accepts?: (field: Field) => void;
  /** Validates the fields, and reports errors to `context.report`. */
  load(
    rule: RuleDocument,
    path: YamlPath,
    context: RuleContext,
    patterns: RulePatterns,
  ): Pick<DynamicParts, Part>;
  /** A tenant's file may refer only to its own definitions. */
  references(rule: RuleDocument): readonly Reference[];
  readonly stage: (typeof STAGES)[number];
  /** Runs once for each rule. Returns undefined if the rule lacks the term, which then costs a request nothing. */
  allow(parts: DynamicParts, operations: readonly Operation[]): AllowCheck | undefined;
  /** Like `allow`, for a deny rule. With `refused`, a deny rule that has the term does not load. */
  readonly deny: ((parts: DynamicParts) => DenyCheck | undefined) | 'refused';
  /** If true, the term is rechecked just before the key is used, and an approval is bound to `clock.maxDoubt`. */
  readsClock(parts: DynamicParts): boolean;
  /**
   * Returns the values that bind an approval, with sets sorted. Undefined values are left out. A new part must be undefined
   * for a rule without it, or an upgrade voids every open approval.
   */
  authority(parts: DynamicParts): Record<Part, unknown>;
  /** Lists the requirements for a blast radius report. Only strings count. */
  describe(parts: DynamicParts, use: ReviewedUse): readonly (string | false | 0 | undefined)[];
}

export interface ReviewedUse {
  readonly operation: Operation;
  /** Returns the most that a limit admits in the reviewed period. */
  maxUsage(limit: Limit): number;
}

/** An object `satisfies Only<typeof object, Handled>` until the schema gives it a field outside `Handled`. */
export type Only<T, Handled> = Partial<Record<Exclude<keyof T, Handled>, never>>;
