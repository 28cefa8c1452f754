/** Holds the allow rules for one workload, key and operation, if one of them changes what another allows. */

import { heldOperations } from '../load/raw-decryption.ts';
import type { Operation } from '../operations.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import type { CompiledRule } from './compiled-rule.ts';
import { covers } from './cover.ts';
import { isDryRun, type Precedence } from './precedence.ts';

/** A dry run is `lifted` while it serves without most of its terms. Beside an enforced rule, it only `records`. */
export type Mode = 'enforced' | 'lifted' | 'records';

/** The rules include those that are frozen, stale, expired or for other algorithms: none of that frees another rule. */
export class Peers {
  readonly precedence: Precedence;
  readonly #rules: readonly CompiledRule[];
  readonly #holders: readonly CompiledRule[];

  private constructor(
    rules: readonly CompiledRule[],
    holders: readonly CompiledRule[],
    precedence: Precedence,
  ) {
    this.#rules = rules;
    this.#holders = holders;
    this.precedence = precedence;
  }

  /** Returns undefined if each rule decides by itself, which is the common case. */
  static of(all: readonly CompiledRule[], operation: Operation, precedence: Precedence): Peers | undefined {
    const allows = all.filter(({ effect }) => effect === 'allow');
    const rules = allows.filter(({ operations }) => operations.includes(operation));
    const candidates = allows.filter((rule) => heldOperations(rule).includes(operation));
    const hasDryRun = [...rules, ...candidates].some(({ loaded }) => isDryRun(loaded));
    if (!hasDryRun && new Set(candidates.map((rule) => precedence.isOfTenant(rule))).size < 2) {
      return undefined;
    }
    const holders = candidates.filter((holder) =>
      rules.some((rule) => precedence.holds(holder.loaded, rule.loaded)),
    );
    return hasDryRun || holders.length > 0 ? new Peers(rules, holders, precedence) : undefined;
  }

  modeOf(rule: CompiledRule, context: EvaluationContext): Mode {
    if (isFirm(rule, context)) return 'enforced';
    if (this.#rules.some((other) => isFirm(other, context))) return 'records';
    return rule.dynamic?.isDryRunActive(context) ? 'lifted' : 'enforced';
  }

  /** Returns the enforced rules that cover the request, and hold some other rule to their terms. */
  covering(context: EvaluationContext): CompiledRule[] {
    return this.#holders.filter((rule) => this.#covers(rule, context));
  }

  /** True if a rule outside `known` covers the request. */
  hasNewHolder(known: readonly CompiledRule[], context: EvaluationContext): boolean {
    return this.#holders.some((rule) => !known.includes(rule) && this.#covers(rule, context));
  }

  #covers(rule: CompiledRule, context: EvaluationContext): boolean {
    return this.modeOf(rule, context) === 'enforced' && covers(rule, context);
  }
}

/** True if the rule is no dry run, or its dry run has ended. */
function isFirm({ dynamic }: CompiledRule, { decisionInputs }: EvaluationContext): boolean {
  if (dynamic?.observeUntil === undefined) return true;
  return decisionInputs !== undefined && decisionInputs.now >= dynamic.observeUntil;
}
