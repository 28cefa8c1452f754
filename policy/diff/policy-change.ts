/** Defines what the searches for weakened quorums take and yield. */

import type { PolicyText } from '../load/policy-text.ts';
import type { ComparedRule, Side } from './compared-rules.ts';
import type { PartChange } from './diff-parts.ts';
import type { SearchBudget } from './search-budget.ts';

/** Two valid policies. Every search throws `BudgetExhausted` once `budget` is spent. */
export interface PolicyChange extends Readonly<Record<Side, PolicyText>> {
  readonly parts: readonly PartChange[];
  readonly rules: readonly ComparedRule[];
  readonly budget: SearchBudget;
}

export interface Weakening {
  /** The id that the quorum's rule has in the old policy. */
  readonly rule: string;
  readonly reason: string;
}

/** True for the rules of the old policy that have a quorum. */
export function isGuarded({ side, rule }: ComparedRule): boolean {
  return side === 'before' && rule.dynamic?.quorum !== undefined;
}
