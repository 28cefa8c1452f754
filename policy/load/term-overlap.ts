/** Decides whether one request can meet the terms of two rules. It only words warnings: no decision or error uses it. */

import { conditionOverlap } from '../condition/condition-overlap.ts';
import { canonical } from '../names/canonical.ts';
import { type Overlap, overlapOfAll, overlapOfAny, type Steps } from '../names/overlap.ts';
import { coveredOperations, OPERATION_ALGORITHMS, type Operation } from '../operations.ts';
import { patternsOverlap } from '../rule/pattern.ts';
import { scheduleOverlap } from '../rule/schedule-overlap.ts';
import type { Schedule } from '../rule/windows.ts';
import { networkSetOf } from '../terms/networks.ts';
import { constraintsOverlap } from './content-overlap.ts';
import type { LoadedRule } from './load-rule.ts';
import { type RuleSearch, ruleSearch } from './rule-search.ts';

/** Each bounds one policy's comparisons to the order of a second. */
const MAX_CONDITION_STEPS = 5_000_000;
const MAX_SCHEDULE_STEPS = 50_000_000;
const STEPS_PER_PAIR = 20;
const CLAIMS = /\bclaims\b/;
const CALLER = /\b(?:claims|workload|actor|subject|evidence|connection)\b/;

/** Compares rules of one valid policy, whose keys and workloads the caller has already compared. */
export class TermOverlaps {
  readonly #now: number;
  readonly #conditionSteps: Steps = { left: MAX_CONDITION_STEPS };
  readonly #scheduleSteps: Steps = { left: MAX_SCHEDULE_STEPS };
  /** `RuleCompactor` gives equal schedules the same object. */
  readonly #ofSchedules = new Map<Schedule | undefined, Map<Schedule | undefined, Overlap>>();
  readonly #findDeny: RuleSearch;
  #isDenySearchCut = false;

  constructor(rules: readonly LoadedRule[], now = 0) {
    this.#now = now;
    const denies = rules.filter(({ effect }) => effect === 'deny');
    this.#findDeny = ruleSearch(denies, ['keys', 'workloads'], () => {
      this.#isDenySearchCut = true;
    });
  }

  /**
   * Returns the first of `ours` and of `theirs` that may allow the same request. The rules of one list must have the
   * same operations and typed constraints.
   */
  between(
    ours: readonly LoadedRule[],
    theirs: readonly LoadedRule[],
    callers: 'same caller' | 'any callers',
  ): FoundPair | undefined {
    for (const a of ours) {
      for (const b of theirs) {
        if (sharedOperations(a, b).length === 0) return undefined;
        const overlap = callers === 'any callers' ? this.#of(a, b, CALLER) : this.#ofOneCaller(a, b);
        if (overlap !== 'none') return { a, b, overlap };
      }
    }
    return undefined;
  }

  #ofOneCaller(a: LoadedRule, b: LoadedRule): Overlap {
    return shareAddress(a, b) ? this.#of(a, b) : 'none';
  }

  /** @param unshared matches the expressions that may have another value under each rule */
  #of(a: LoadedRule, b: LoadedRule, unshared: RegExp | undefined = unsharedClaims(a, b)): Overlap {
    const steps = this.#conditionSteps;
    steps.left -= STEPS_PER_PAIR;
    return overlapOfAny(sharedOperations(a, b), steps, (operation) => {
      const conditions = conditionOverlap(a.dynamic?.when, b.dynamic?.when, { operation, unshared, steps });
      if (conditions === 'none') return 'none';
      const overlap = overlapOfAll([conditions, this.#inTime(a, b)]);
      if (overlap !== 'certain') return overlap;
      if (otherTermsMayConflict(a, b) || !shareAlgorithm(a, b, operation)) return 'possible';
      return this.#mayBeDenied(a, b, operation) ? 'possible' : 'certain';
    });
  }

  #inTime({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule): Overlap {
    return this.#ofSchedules
      .getOrInsert(a?.schedule, new Map())
      .getOrInsertComputed(b?.schedule, () =>
        scheduleOverlap(a?.schedule, b?.schedule, this.#now, this.#scheduleSteps),
      );
  }

  #mayBeDenied(a: LoadedRule, b: LoadedRule, operation: Operation): boolean {
    const deny = this.#findDeny(
      a,
      (one) => coveredOperations(one).includes(operation) && shareNames(one, a) && shareNames(one, b),
    );
    return deny !== undefined || this.#isDenySearchCut;
  }
}

export interface FoundPair {
  readonly a: LoadedRule;
  readonly b: LoadedRule;
  readonly overlap: Exclude<Overlap, 'none'>;
}

/** Returns the first pair that certainly overlaps, or else the first that may. */
export function findPair(
  search: RuleSearch,
  rule: LoadedRule,
  pairWith: (other: LoadedRule) => FoundPair | undefined,
): FoundPair | undefined {
  let best: FoundPair | undefined;
  search(rule, (other) => {
    const pair = pairWith(other);
    const isCertain = pair?.overlap === 'certain';
    if (isCertain || best === undefined) best = pair;
    return isCertain;
  });
  return best;
}

function sharedOperations(a: LoadedRule, b: LoadedRule): Operation[] {
  return a.operations.filter((one) => b.operations.includes(one) && constraintsOverlap(a, b, one));
}

/** A condition sees the claims of only those statements that its own rule selects. */
function unsharedClaims({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule): RegExp | undefined {
  return canonical(a?.identity?.statements) === canonical(b?.identity?.statements) ? undefined : CLAIMS;
}

/** True if terms that are not compared may exclude each other, or the values that a condition needs. */
function otherTermsMayConflict({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule): boolean {
  if (differ(a?.identity, b?.identity) || differ(a?.context, b?.context)) return true;
  if (differ(a?.typed.jwt?.notBefore, b?.typed.jwt?.notBefore)) return true;
  if (differ(a?.typed.ssh?.keyIds, b?.typed.ssh?.keyIds)) return true;
  const both = [a, b].filter((parts) => parts !== undefined);
  const expressions = both
    .flatMap(({ when = '', guards }) => [when, ...guards.map((one) => one.expression)])
    .join();
  if (both.some(({ identity }) => identity) && CLAIMS.test(expressions)) return true;
  if (both.some(({ networks }) => networks) && expressions.includes('connection')) return true;
  return both.some(({ typed }) => Object.keys(typed).length > 0) && expressions.includes('request');
}

function differ(a: unknown, b: unknown): boolean {
  return a !== undefined && b !== undefined && canonical(a) !== canonical(b);
}

function shareAlgorithm(a: LoadedRule, b: LoadedRule, operation: Operation): boolean {
  return OPERATION_ALGORITHMS[operation].some((name) =>
    [a, b].every(({ algorithms }) => algorithms?.includes(name) ?? true),
  );
}

function shareAddress({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule): boolean {
  if (a?.networks === undefined || b?.networks === undefined) return true;
  return networkSetOf(a.networks).overlaps(networkSetOf(b.networks));
}

function shareNames(a: LoadedRule, b: LoadedRule): boolean {
  return (['keys', 'workloads'] as const).every((side) =>
    a[side].some((one) => b[side].some((other) => patternsOverlap(one, other))),
  );
}
