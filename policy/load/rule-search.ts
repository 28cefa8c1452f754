/** Finds the rules that may share a key or a workload with another, without visiting the rest. */

import { LRUCache } from 'lru-cache';
import { PatternSearch } from '../rule/pattern-search.ts';
import { type Filter, findInAll, MANY, Postings } from '../rule/postings.ts';
import type { Report } from '../source/report.ts';
import type { LoadedRule } from './load-rule.ts';

export const MAX_COVER_CHECKS = 200_000;
const WIDE_FILTERS_CACHED = 256;

type Side = 'keys' | 'workloads';

/** Returns the first candidate that `matches` accepts. */
export type RuleSearch = (
  rule: LoadedRule,
  matches: (other: LoadedRule) => boolean,
) => LoadedRule | undefined;

export class RuleIndex {
  readonly #rules: readonly LoadedRule[];
  readonly #sides: readonly Side[];
  readonly #searches = new Map<Side, PatternSearch>();
  readonly #wideFilters = new LRUCache<string, Filter>({ max: WIDE_FILTERS_CACHED });

  /** @param sides on each of these, a match must share a name with the rule */
  constructor(rules: readonly LoadedRule[], sides: readonly Side[]) {
    this.#rules = rules;
    this.#sides = sides;
  }

  /**
   * Returns the first rule that `matches` accepts. It may also be asked about a few rules that share no name.
   * @param more further filters, on positions in the list of rules
   */
  find(
    rule: LoadedRule,
    matches: (other: LoadedRule) => boolean,
    more: Iterable<Filter> = [],
  ): LoadedRule | undefined {
    const rules = this.#rules;
    if (rules.length <= 1) return rules.find(matches);
    const position = findInAll(this.#filtersOf(rule, more), rules.length, (i) => {
      const other = rules[i];
      return other !== undefined && matches(other);
    });
    return position === undefined ? undefined : rules[position];
  }

  /** Leaves a side that overlaps many patterns for last, because a cheaper filter usually makes it needless. */
  *#filtersOf(rule: LoadedRule, more: Iterable<Filter>): Generator<Filter> {
    const wide: Side[] = [];
    // A rule for `random` has no keys.
    for (const side of this.#sides.filter((one) => rule[one].length > 0)) {
      const filter = this.#searchOf(side).filter(rule[side], MANY * rule[side].length);
      if (filter === undefined) wide.push(side);
      else yield filter;
    }
    yield* more;
    for (const side of wide) yield this.#wideFilter(rule, side);
  }

  #wideFilter(rule: LoadedRule, side: Side): Filter {
    const name = rule[side].map(({ text }) => text).join();
    const known = this.#wideFilters.get(name);
    if (known !== undefined) return known;
    const parts = this.#searchOf(side).filter(rule[side], Number.POSITIVE_INFINITY) ?? [];
    const merged = new Postings();
    findInAll([parts], this.#rules.length, (i) => {
      merged.add(i);
      return false;
    });
    this.#wideFilters.set(name, [merged]);
    return [merged];
  }

  #searchOf(side: Side): PatternSearch {
    return this.#searches.getOrInsertComputed(
      side,
      () => new PatternSearch(this.#rules.map((one) => one[side])),
    );
  }
}

/**
 * Like `RuleIndex.find`, but finds nothing more once it has tried `MAX_COVER_CHECKS` rules.
 * @param onIncomplete is called once, with the first rule that was not compared
 */
export function ruleSearch(
  candidates: readonly LoadedRule[],
  sides: readonly Side[],
  onIncomplete: (rule: LoadedRule) => void,
): RuleSearch {
  const index = new RuleIndex(candidates, sides);
  let remaining = MAX_COVER_CHECKS;
  return (rule, matches) => {
    if (remaining < 0) return undefined;
    const found = index.find(rule, (other) => --remaining < 0 || matches(other));
    if (remaining >= 0) return found;
    onIncomplete(rule);
    return undefined;
  };
}

/** Returns an `onIncomplete` that warns. */
export function warnOfIncomplete(what: string, report: Report): (rule: LoadedRule) => void {
  return ({ index }) =>
    report.warn(
      ['rules', index, 'id'],
      `the check for ${what} is incomplete: it stopped at this rule, because too many rules may overlap`,
    );
}
