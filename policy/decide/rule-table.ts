/** Indexes a policy's rules by workload and key. This is the only part of compilation that grows with the file. */

import type { LoadedRule } from '../load/load-rule.ts';
import { TYPED_OPERATIONS } from '../operations.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import type { CompiledRule } from './compiled-rule.ts';
import { DynamicTermsEvaluator } from './dynamic-terms.ts';

interface AllowTerms {
  readonly dormantAfterMs: number | undefined;
  readonly notBefore: number | undefined;
  readonly freshnessMs?: number | undefined;
  readonly isStateful?: boolean;
}

const NO_TERMS: AllowTerms = Object.freeze({ dormantAfterMs: undefined, notBefore: undefined });

/** Add the rules in file order, then pass the table to `policySetOf`, which takes ownership. */
export class RuleTable {
  readonly hash: string;
  readonly byWorkload = new PatternIndex();
  readonly byKey = new PatternIndex();
  /** The key patterns of allow rules for typed signing. */
  readonly byTypedKey = new PatternIndex();
  readonly otherRegions = new Map<string, readonly string[]>();
  readonly allowRules = new Map<string, AllowTerms>();
  readonly observing: { readonly rule: string; readonly until: number }[] = [];
  /** The positions of the rules that have `networks`. */
  readonly withNetworks = new Set<number>();
  /** The indexes store positions in this list. */
  readonly #rules: LoadedRule[] = [];
  /** Built on first use, because most rules of a large policy are never evaluated. */
  readonly #deciding = new Map<number, CompiledRule>();

  constructor(hash: string) {
    this.hash = hash;
  }

  add(rule: LoadedRule): void {
    if (rule.otherRegions !== undefined) this.otherRegions.set(rule.id, rule.otherRegions);
    const { id, index, effect, operations, dormantAfterMs, freshnessMs, dynamic } = rule;
    this.#rules.push(rule);
    if (dynamic?.networks !== undefined) this.withNetworks.add(index);
    for (const pattern of rule.workloads) this.byWorkload.add(pattern, index);
    const isTyped = effect === 'allow' && TYPED_OPERATIONS.some((typed) => operations.includes(typed));
    for (const pattern of rule.keys) {
      this.byKey.add(pattern, index);
      if (isTyped) this.byTypedKey.add(pattern, index);
    }
    if (effect === 'allow') {
      const notBefore = dynamic?.schedule.notBefore;
      const isStateful =
        dynamic !== undefined &&
        (dynamic.limits.length + dynamic.guards.length > 0 || dynamic.quorum !== undefined);
      const hasTerms = isStateful || (dormantAfterMs ?? notBefore ?? freshnessMs) !== undefined;
      this.allowRules.set(id, hasTerms ? { dormantAfterMs, notBefore, freshnessMs, isStateful } : NO_TERMS);
    }
    if (dynamic?.observeUntil !== undefined) this.observing.push({ rule: id, until: dynamic.observeUntil });
  }

  get size(): number {
    return this.#rules.length;
  }

  /** @throws RangeError if no rule has this index */
  rule(index: number): CompiledRule {
    const known = this.#deciding.get(index);
    if (known !== undefined) return known;
    const rule = this.#rules[index];
    if (rule === undefined) throw new RangeError(`there is no rule ${index}`);
    const deciding = {
      ...rule,
      loaded: rule,
      dynamic:
        rule.dynamic === undefined ? undefined : new DynamicTermsEvaluator(rule.dynamic, rule.operations),
      decision: Object.freeze({ effect: rule.effect, rule: rule.id, policyHash: this.hash }),
    };
    this.#deciding.set(index, deciding);
    return deciding;
  }
}
