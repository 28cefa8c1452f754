/** Decides whether one request may match two rules. Only "no" is proven, and the loader's refusals rest on it. */

import {
  type Alternatives,
  alternativesOf,
  type Comparison,
  fact,
  membership,
} from '../condition/comparisons.ts';
import { mayAllHold } from '../condition/condition-overlap.ts';
import { namesMayFit, type Region, type Regions } from '../condition/name-overlap.ts';
import { canonical } from '../names/canonical.ts';
import type { Steps } from '../names/overlap.ts';
import type { Operation } from '../operations.ts';
import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { literalAt } from '../rule/pattern-search.ts';
import { scheduleOverlap } from '../rule/schedule-overlap.ts';
import { isAlwaysOpen, type Schedule } from '../rule/windows.ts';
import { networkSetOf } from '../terms/networks.ts';
import { constraintsOverlap, contentLists } from './content-overlap.ts';
import type { LoadedRule } from './load-rule.ts';
import { RuleIndex } from './rule-search.ts';

/** A step takes about a microsecond. Each pair has its own bound, so that its answer depends on no other pair. */
const MAX_STEPS_PER_PAIR = 100_000;
/** Bounds all comparisons of windows to the order of a second. */
const MAX_SCHEDULE_STEPS = 50_000_000;
const PATTERN_PAIRS_PER_STEP = 20;
const ANY_NAME: Region = [];
const NAMED_CLAIM = /^claims\.(\w+)(?:\.\w+)?$/;

/** Compares rules as if their windows were open. `evidence`, `proof` and `context` are the caller's choice. */
export class TermOverlaps {
  /** The steps that all comparisons have taken. */
  spent = 0;
  readonly #now: number;
  readonly #denies: RuleIndex;
  readonly #conditions = new Map<string, Alternatives>();
  readonly #scheduleSteps: Steps = { left: MAX_SCHEDULE_STEPS };
  readonly #openTogether = new Map<Schedule | undefined, Map<Schedule | undefined, boolean>>();

  /**
   * @param rules the deny rules among these can close an overlap
   * @param now earlier overlaps do not count
   */
  constructor(rules: readonly LoadedRule[], now = 0) {
    this.#now = now;
    this.#denies = new RuleIndex(rules.filter(dependsOnlyOnCondition), ['keys', 'workloads']);
  }

  /**
   * The caller has checked that both rules have the operation. A rule whose condition fails does not match.
   * @param also a further condition that the request must meet
   */
  mayShare(a: LoadedRule, b: LoadedRule, operation: Operation, also: Alternatives = [[]]): boolean {
    const steps = { left: MAX_STEPS_PER_PAIR };
    const mayShare =
      shareTime(a, b, this.#now) &&
      shareCaller(a, b) &&
      constraintsOverlap(a, b, operation) &&
      this.#mayShareNames(a, b, operation, also, steps);
    this.spent += 1 + MAX_STEPS_PER_PAIR - steps.left;
    return mayShare;
  }

  /** Like `mayShare`, but the rules' windows must also be open at one time. */
  mayShareInWindows(a: LoadedRule, b: LoadedRule, operation: Operation): boolean {
    if (!this.mayShare(a, b, operation)) return false;
    // `RuleCompactor` gives equal schedules the same object.
    const ours = a.dynamic?.schedule;
    return this.#openTogether
      .getOrInsert(ours, new Map())
      .getOrInsertComputed(
        b.dynamic?.schedule,
        (theirs) => scheduleOverlap(ours, theirs, this.#now, this.#scheduleSteps) !== 'none',
      );
  }

  /** Returns the ways in which the rule's condition can have this value. */
  alternativesOf({ dynamic }: LoadedRule, result: boolean): Alternatives {
    const when = dynamic?.when;
    if (when === undefined) return result ? [[]] : [];
    const all = this.#conditions.getOrInsertComputed(`${result} ${when}`, () => alternativesOf(when, result));
    const statements = dynamic?.identity?.statements;
    if (statements === undefined) return all;
    // A condition sees the claims of only those statements that its own rule selects.
    const mayReadStatement = (subject: string): boolean => {
      const source = NAMED_CLAIM.exec(subject)?.[1];
      return source === undefined
        ? subject.includes('claims')
        : statements.some(({ issuer }) => issuer === source);
    };
    const scoped = (one: Comparison): Comparison =>
      mayReadStatement(one.subject) ? { ...one, subject: `${canonical(statements)} ${one.subject}` } : one;
    return all.map((comparisons) => comparisons.map(scoped));
  }

  #mayShareNames(
    a: LoadedRule,
    b: LoadedRule,
    operation: Operation,
    also: Alternatives,
    steps: Steps,
  ): boolean {
    const keys = operation === 'random' ? [ANY_NAME] : sharedRegions(a.keys, b.keys, steps);
    if (keys.length === 0) return false;
    const workloads = sharedRegions(a.workloads, b.workloads, steps);
    if (workloads.length === 0) return false;
    const conditions = [
      this.alternativesOf(a, true),
      this.alternativesOf(b, true),
      also,
      [factsOf(a, b, operation)],
      ...listFactsOf(a, b, operation),
    ];
    const fits = (regions: Regions, more: readonly Alternatives[] = []): boolean =>
      mayAllHold([...conditions, ...more], steps, (all) => namesMayFit(all, regions, steps));
    const fittingKeys = keys.filter((key) => keys.length === 1 || fits({ key, workload: ANY_NAME }));
    const fittingWorkloads = workloads.filter(
      (workload) => workloads.length === 1 || fits({ key: ANY_NAME, workload }),
    );
    return fittingKeys.some((key) =>
      fittingWorkloads.some((workload) => {
        const regions = { key, workload };
        if (steps.left < 0) return true;
        if (!fits(regions)) return false;
        // A request escapes a deny rule only if its condition is false.
        const escapes = this.#deniesOf(a, operation, regions, steps).map((deny) =>
          this.alternativesOf(deny, false),
        );
        return escapes.length === 0 || fits(regions, escapes.sort(byLength));
      }),
    );
  }

  /** Returns the deny rules that apply to the operation throughout the regions. */
  #deniesOf(rule: LoadedRule, operation: Operation, { key, workload }: Regions, steps: Steps): LoadedRule[] {
    const found: LoadedRule[] = [];
    this.#denies.find({ ...rule, keys: key.slice(0, 1), workloads: workload.slice(0, 1) }, (deny) => {
      const coversKeys = operation === 'random' || isCovered(key, deny.keys);
      if (deny.operations.includes(operation) && coversKeys && isCovered(workload, deny.workloads)) {
        found.push(deny);
      }
      return --steps.left < 0;
    });
    return found;
  }
}

/** Returns regions that together hold every name that both lists match, and maybe others. */
export function sharedRegions(ours: readonly Pattern[], theirs: readonly Pattern[], steps: Steps): Region[] {
  steps.left -= (ours.length * theirs.length) / PATTERN_PAIRS_PER_STEP;
  return ours.flatMap((a) =>
    theirs.filter((b) => patternsOverlap(a, b)).map((b) => [narrowed(a, b), narrowed(b, a)]),
  );
}

/** True only if one of `patterns` matches every name in the region. */
export function isCovered(region: Region, patterns: readonly Pattern[]): boolean {
  return region.some((narrow) => patterns.some((wide) => patternCovers(wide, narrow)));
}

/** Replaces each `*` of `pattern` for which `other` requires a literal. */
function narrowed(pattern: Pattern, other: Pattern): Pattern {
  const own = pattern.segments;
  if (!own.includes('*')) return pattern;
  const segments = own.map((segment, i) => {
    if (segment !== '*') return segment;
    const fromStart = own.slice(0, i).includes('**') ? undefined : literalAt(other, i);
    const fromEnd = own.includes('**', i) ? undefined : literalAt(other, i - own.length);
    return fromStart ?? fromEnd ?? segment;
  });
  const text = (pattern.text.startsWith('spiffe://') ? 'spiffe://' : '') + segments.join('/');
  return { text, segments, exact: !text.includes('*') };
}

/** Returns what a condition can read of the rules' other terms. */
function factsOf(a: LoadedRule, b: LoadedRule, operation: Operation): Comparison[] {
  const facts = [fact('request.operation', 'in', [operation])];
  for (const rule of [a, b]) {
    if (rule.algorithms !== undefined) facts.push(fact('request.algorithm', 'in', rule.algorithms));
    for (const { field, globs } of contentLists(rule, operation)) {
      if (field !== undefined && globs?.every((glob) => !glob.includes('*'))) {
        facts.push(fact(field, 'in', globs));
      }
    }
  }
  return facts;
}

/** Returns a condition for each list of exact names, one of which the content must have. */
function listFactsOf(a: LoadedRule, b: LoadedRule, operation: Operation): Alternatives[] {
  const conditions = `${a.dynamic?.when} ${b.dynamic?.when}`;
  return [a, b]
    .flatMap((rule) => contentLists(rule, operation))
    .flatMap(({ listField, globs }) => {
      if (listField === undefined || !conditions.includes(listField)) return [];
      if (globs === undefined || globs.some((glob) => glob.includes('*'))) return [];
      return [globs.map((name) => [fact(membership(name, listField), 'in', [true])])];
    });
}

function shareTime({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule, now: number): boolean {
  const from = Math.max(now, a?.schedule.notBefore ?? now, b?.schedule.notBefore ?? now);
  return [a, b].every((parts) => from < (parts?.schedule.notAfter ?? Number.POSITIVE_INFINITY));
}

function shareCaller({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule): boolean {
  if (a?.networks && b?.networks && !networkSetOf(a.networks).overlaps(networkSetOf(b.networks))) {
    return false;
  }
  const ours = a?.identity?.subjects;
  const theirs = b?.identity?.subjects;
  if (ours === undefined || theirs === undefined) return true;
  return ours.some((one) => theirs.some((other) => patternsOverlap(one, other)));
}

/** `except-emergency` is no obstacle, because it lets no ordinary rule pass. */
function dependsOnlyOnCondition({ effect, algorithms, dynamic }: LoadedRule): boolean {
  if (effect !== 'deny' || algorithms !== undefined) return false;
  return dynamic === undefined || (dynamic.networks === undefined && isAlwaysOpen(dynamic.schedule));
}

function byLength(a: Alternatives, b: Alternatives): number {
  return a.length - b.length;
}
