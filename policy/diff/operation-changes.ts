/** Compares what two policies allow for one workload, one key and one operation. */

import { evadesGuessLimit } from '../decide/compile.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { OPERATION_ALGORITHMS, type Operation } from '../operations.ts';
import type { ComparedRule, ResolvedRule, Side } from './compared-rules.ts';
import { gainedTerms, liftsApproval } from './gained-terms.ts';
import { holdersOf, idleDryRuns, isShutOut } from './held-rules.ts';
import { type Rename, renamesAmong, withFormerIds } from './renamed-rules.ts';
import type { SearchBudget } from './search-budget.ts';
import { resolvedTerms } from './wider-terms.ts';

export interface OperationChange {
  /** `conditions` means that access remains, but under other terms that allow no more. */
  readonly change: 'gains' | 'loses' | 'conditions';
  readonly operation: Operation;
  /** Empty if the change affects all of the operation's algorithms. */
  readonly algorithms: readonly string[];
  /** The allow or deny rules that decide in the new policy. */
  readonly rules: readonly string[];
  /**
   * True if typed signing rules disable raw signing with the key, unless it was created with `--raw-signing`, which
   * the policy cannot show. For a loss, `rules` lists them. A gain applies only to such an exempt key.
   */
  readonly isTypedKey: boolean;
  /** True if access depends on those rules' windows, limits, conditions or guards. */
  readonly isConditional: boolean;
  /** For a gain within access that the workload already had, the terms that may now allow more. */
  readonly widenedBy?: readonly string[];
  /** Set with `widenedBy` if requests that needed approval may now run without it. */
  readonly isWithoutApproval?: true;
  /** Set with `widenedBy` if the gain arises only because these rules have new ids. */
  readonly renames?: readonly Rename[];
  /** Set if the gain arises only once one of these dry runs is enforced. `from` is their earliest `until`. */
  readonly afterDryRuns?: { readonly rules: readonly string[]; readonly from: string };
  /** Set if the gain arises only because the key loses its last typed signing rule. Nobody gains a key that is exempt, or has made a typed signature. */
  readonly opensRawSigning?: true;
}

/** What one policy says of a key, for every workload. */
export interface KeyView {
  /** Its `loaded.keys` has only the key's entry, if there is one. */
  readonly policy: PolicyText;
  /** The typed signing rules that name the key. They disable raw signing. */
  readonly typed: readonly string[];
}

export interface ComparedKey extends Readonly<Record<Side, KeyView>> {
  /** Undefined for `random`. */
  readonly sample: readonly string[] | undefined;
}

type Outcome = Omit<OperationChange, 'operation' | 'algorithms'>;
type Widening = Pick<OperationChange, 'widenedBy' | 'isWithoutApproval' | 'renames'>;

interface Access {
  readonly rules: readonly ResolvedRule[];
  readonly allowedBy: readonly string[];
  /** Whatever denies every request. */
  readonly deniedBy: readonly string[];
}

const STEPS_PER_RULE = 30;
/** The term of `RuleTerms` that stands for a rule's id. */
const BY_ID = 'counters';

/** `rules` are those of both policies that match the workload, the key and the operation. @throws BudgetExhausted */
export function operationChanges(
  rules: readonly ComparedRule[],
  key: ComparedKey,
  operation: Operation,
  budget: SearchBudget,
): OperationChange[] {
  budget.spend(rules.length * STEPS_PER_RULE);
  const use = { operation, key: key.sample };
  const resolved = rules.map((one) => ({
    ...one,
    operation,
    terms: resolvedTerms(key[one.side].policy, one.rule, one.written, use),
  }));
  const algorithms: readonly string[] = operation === 'random' ? [''] : OPERATION_ALGORITHMS[operation];
  const idle = idleDryRuns(resolved.filter(({ side }) => side === 'after'));
  // An operation's algorithms usually have the same rules.
  const known = new Map<string, readonly Outcome[]>();
  const groups = new Map<string, OperationChange>();
  for (const algorithm of algorithms) {
    const matching = resolved.filter(({ rule }) => rule.algorithms?.includes(algorithm) ?? true);
    const evadesLimit = evadesGuessLimit(operation, algorithm);
    const name = `${evadesLimit} ${matching.map(({ position }) => position)}`;
    let outcomes = known.get(name);
    if (outcomes === undefined) {
      const old = accessOf('before', matching, key, evadesLimit);
      outcomes = compareOverTime(matching, idle, (active) => {
        const next = accessOf('after', active, key, evadesLimit);
        return operation === 'sign' ? compareRawSigning(old, next, key, budget) : compare(old, next, budget);
      });
      known.set(name, outcomes);
    }
    for (const outcome of outcomes) {
      const text = JSON.stringify(outcome);
      groups.set(text, {
        ...outcome,
        operation,
        algorithms: [...(groups.get(text)?.algorithms ?? []), algorithm],
      });
    }
  }
  return [...groups.values()].map((group) =>
    group.algorithms.length === algorithms.length ? { ...group, algorithms: [] } : group,
  );
}

/** Dates the gains, if there are none while the `idle` dry runs only record. */
function compareOverTime(
  rules: readonly ResolvedRule[],
  idle: readonly ResolvedRule[],
  compareUnder: (active: readonly ResolvedRule[]) => Outcome[],
): Outcome[] {
  const isGain = ({ change }: Outcome): boolean => change === 'gains';
  const outcomes = compareUnder(rules);
  const dryRuns = idle.filter((one) => rules.includes(one));
  if (dryRuns.length === 0 || !outcomes.some(isGain)) return outcomes;
  if (compareUnder(rules.filter((one) => !dryRuns.includes(one))).some(isGain)) return outcomes;
  const ends = dryRuns.flatMap(({ rule }) => rule.dynamic?.observeUntil ?? []);
  const from = Temporal.Instant.fromEpochMilliseconds(Math.min(...ends)).toString();
  const afterDryRuns = { rules: dryRuns.map(({ rule }) => rule.id), from };
  return outcomes.map((one) => (isGain(one) ? { ...one, afterDryRuns } : one));
}

function accessOf(
  side: Side,
  matching: readonly ResolvedRule[],
  key: ComparedKey,
  evadesLimit: boolean,
): Access {
  const rules = matching.filter((one) => one.side === side);
  const loaded = rules.map(({ rule }) => rule);
  const allowedBy = loaded.filter(({ effect }) => effect === 'allow').map(({ id }) => id);
  const deniedBy = loaded.filter(({ effect, dynamic }) => effect === 'deny' && !dynamic).map(({ id }) => id);
  if (evadesLimit && key[side].policy.loaded.keys[0]?.guessLimit) deniedBy.push('maxDecryptions');
  return { rules, allowedBy, deniedBy };
}

function isAllowed({ allowedBy, deniedBy }: Access): boolean {
  return allowedBy.length > 0 && deniedBy.length === 0;
}

function compare(old: Access, next: Access, budget: SearchBudget): Outcome[] {
  if (!isAllowed(next)) return isAllowed(old) ? [lossBy(next.deniedBy)] : [];
  const gain = gainOf(next);
  if (!isAllowed(old)) return [gain];
  const widening = wideningOf(old.rules, next.rules, budget);
  const isNarrower = gainedTerms(next.rules, old.rules, budget).length > 0;
  const isConditional = gain.isConditional || isNarrower;
  if (widening !== undefined) return [{ ...gain, isConditional, ...widening }];
  // An unconditional rule already bypassed such a guard, but the policy's readers may have relied on it.
  const dropsGuard = guardCount(next) < guardCount(old);
  if (!isNarrower && !dropsGuard && conditionsOf(old) === conditionsOf(next)) return [];
  return [{ ...gain, change: 'conditions', isConditional }];
}

/** Returns undefined if nothing may be easier under `next`. */
function wideningOf(
  old: readonly ResolvedRule[],
  next: readonly ResolvedRule[],
  budget: SearchBudget,
): Widening | undefined {
  const terms = gainedTerms(old, next, budget);
  if (terms.length === 0) return undefined;
  if (next.every(({ formerIds }) => formerIds.size === 0)) return widened(terms, old, next, budget);
  const restored = next.map(withFormerIds);
  const others = gainedTerms(old, restored, budget);
  if (others.length > 0) {
    const widenedBy = terms.includes(BY_ID) ? [...new Set([...others, BY_ID])] : others;
    return widened(widenedBy, old, restored, budget);
  }
  const renames = renamesAmong(next);
  // Otherwise, `alternatives` only follows the new id of a rule for other requests.
  return renames.length > 0 ? { widenedBy: [BY_ID], renames } : undefined;
}

function widened(
  widenedBy: readonly string[],
  old: readonly ResolvedRule[],
  next: readonly ResolvedRule[],
  budget: SearchBudget,
): Widening {
  return liftsApproval(old, next, budget) ? { widenedBy, isWithoutApproval: true } : { widenedBy };
}

/** Covers both kinds of key: those that typed signing rules close to raw signing, and the exempt ones. */
function compareRawSigning(old: Access, next: Access, key: ComparedKey, budget: SearchBudget): Outcome[] {
  const wasTyped = key.before.typed.length > 0;
  const isTyped = key.after.typed.length > 0;
  const byRules = compare(old, next, budget);
  const ifExempt = byRules.map((one) => ({ ...one, isTypedKey: one.change === 'gains' }));
  const exemptGains = ifExempt.filter(({ change }) => change === 'gains');
  const isAllowedByBoth = isAllowed(old) && isAllowed(next);
  if (!isTyped && wasTyped && isAllowedByBoth) {
    return [{ ...gainOf(next), opensRawSigning: true }, ...exemptGains];
  }
  if (!isTyped) return byRules;
  if (wasTyped || !isAllowedByBoth) return ifExempt;
  return [{ ...lossBy(key.after.typed), isTypedKey: true }, ...exemptGains];
}

function gainOf(access: Access): Outcome {
  return {
    change: 'gains',
    rules: access.allowedBy,
    isTypedKey: false,
    isConditional: conditionsOf(access) !== '',
  };
}

function lossBy(rules: readonly string[]): Outcome {
  return { change: 'loses', rules, isTypedKey: false, isConditional: false };
}

function guardCount({ rules }: Access): number {
  return rules.reduce((sum, { rule }) => sum + (rule.dynamic?.guards.length ?? 0), 0);
}

/** Returns the conditions on allowed access as text, without the ids of their rules. Empty if there are none. */
function conditionsOf({ rules }: Access): string {
  const hasUnconditionalRule = rules.some(
    (one) => one.rule.effect === 'allow' && one.termsText === '' && holdersOf(one, rules).length === 0,
  );
  const matters = ({ rule, operation }: ResolvedRule): boolean => {
    if (!hasUnconditionalRule || rule.effect === 'deny') return true;
    // An unconditional rule overrides other allow rules, but allows no finished payload itself.
    return operation === 'sign-jwt' && rule.dynamic?.typed.jwt?.finishedPayload === true;
  };
  return rules
    .filter(matters)
    .filter((one) => one.termsText !== '' || !isShutOut(one, rules))
    .map(({ rule, termsText }) => `${rule.effect} ${termsText}`)
    .sort()
    .join('\n');
}
