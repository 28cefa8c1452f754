/** Finds the pairs of rules in one file through which a request may escape a quorum, limit, guard or window. */

import type { Operation } from '../operations.ts';
import { lackingTerms, type StrictTerm } from './lacking-terms.ts';
import type { LoadedRule } from './load-rule.ts';
import { asRawDecryption, holdsOnlyAsDecrypt } from './raw-decryption.ts';
import { RuleIndex } from './rule-search.ts';
import { isOrdinary } from './strict-rule.ts';
import { TermIndex } from './term-index.ts';
import { TermOverlaps } from './term-overlap.ts';

export interface Bypass {
  readonly strict: LoadedRule;
  readonly other: LoadedRule;
  readonly operations: readonly Operation[];
  /** The terms of `strict` that `other` lacks. Not empty. */
  readonly lacking: readonly StrictTerm[];
  /** The terms of `other` that `strict` lacks. */
  readonly lackingInTurn: readonly StrictTerm[];
}

/** Bound one file's search to some seconds, and a small file's to much less. */
const MIN_STEPS = 500_000;
const STEPS_PER_RULE = 10_000;
const MAX_STEPS = 8_000_000;

export class OverlapSearch {
  /** The rules that take part. The evaluator keeps a dry run from lifting a term, and from losing its own when it ends. */
  readonly rules: readonly LoadedRule[];
  readonly #overlaps: TermOverlaps;
  readonly #names: RuleIndex;
  readonly #terms: TermIndex;
  readonly #maxSteps: number;
  #pairsTried = 0;

  constructor(rulesOfFile: readonly LoadedRule[], now: number | undefined) {
    this.rules = rulesOfFile.filter((rule) => isOrdinary(rule) && rule.dynamic?.observeUntil === undefined);
    this.#overlaps = new TermOverlaps(rulesOfFile, now);
    this.#names = new RuleIndex(this.rules, ['workloads', 'keys']);
    this.#terms = new TermIndex(this.rules, this.#overlaps);
    this.#maxSteps = Math.min(MAX_STEPS, MIN_STEPS + STEPS_PER_RULE * this.rules.length);
  }

  /**
   * Visits each bypass that involves one of `rules` once, until `visit` returns true.
   * @returns the rule at which the search ran out of steps, if it did
   */
  search(rules: readonly LoadedRule[], visit: (bypass: Bypass) => boolean): LoadedRule | undefined {
    const searched = new Set<LoadedRule>();
    for (const rule of rules) {
      searched.add(rule);
      const stops = (other: LoadedRule): boolean => {
        if (searched.has(other)) return false;
        this.#pairsTried++;
        if (this.#isSpent()) return true;
        const bypass = this.between(rule, other);
        return bypass !== undefined && visit(bypass);
      };
      if (this.#names.find(rule, stops, this.#terms.filtersOf(rule)) === undefined) continue;
      return this.#isSpent() ? rule : undefined;
    }
    return undefined;
  }

  /** `strict` is `a`, unless `b` lacks nothing of it. */
  between(a: LoadedRule, b: LoadedRule): Bypass | undefined {
    return this.#direct(a, b) ?? this.#throughRaw(a, b) ?? this.#throughRaw(b, a);
  }

  #throughRaw(strict: LoadedRule, other: LoadedRule): Bypass | undefined {
    if (!holdsOnlyAsDecrypt(strict) || !other.operations.includes('decrypt-raw')) return undefined;
    const lacking = lackingTerms(strict, other);
    if (lacking.length === 0) return undefined;
    if (!this.#overlaps.mayShare(asRawDecryption(strict), other, 'decrypt-raw')) return undefined;
    return { strict, other, operations: ['decrypt-raw'], lacking, lackingInTurn: [] };
  }

  #direct(a: LoadedRule, b: LoadedRule): Bypass | undefined {
    const shared = a.operations.filter(
      (operation) => operation !== 'verify' && b.operations.includes(operation),
    );
    if (shared.length === 0) return undefined;
    const ofA = lackingTerms(a, b);
    const ofB = lackingTerms(b, a);
    if (ofA.length + ofB.length === 0) return undefined;
    const operations = shared.filter((operation) => this.#overlaps.mayShare(a, b, operation));
    if (operations.length === 0) return undefined;
    if (ofA.length === 0) return { strict: b, other: a, operations, lacking: ofB, lackingInTurn: ofA };
    return { strict: a, other: b, operations, lacking: ofA, lackingInTurn: ofB };
  }

  #isSpent(): boolean {
    return this.#pairsTried + this.#overlaps.spent > this.#maxSteps;
  }
}
