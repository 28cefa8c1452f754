/** Tells the diff how the allow rules for one request affect each other. Every list has the rules of one policy. */

import { isDryRun } from '../decide/precedence.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { canonical } from '../names/canonical.ts';
import { nameLists } from '../rule/content-names.ts';
import type { ResolvedRule } from './compared-rules.ts';

/** Returns the rules that hold `one` to their terms. */
export function holdersOf(one: ResolvedRule, rules: readonly ResolvedRule[]): ResolvedRule[] {
  if (one.operation === 'verify' || !one.mayBeHeld) return [];
  return rules.filter(({ rule }) => one.precedence.holds(rule, one.rule));
}

/** True if a preceding rule covers every request, so that `one` never serves alone. */
export function isShutOut(one: ResolvedRule, rules: readonly ResolvedRule[]): boolean {
  return holdersOf(one, rules).some(
    ({ rule }) => one.precedence.compare(rule, one.rule) < 0 && coversAll(rule),
  );
}

/** True if `heir` covers every request that `old` covers. See `decide/cover.ts`. */
export function coversAsMuch(heir: LoadedRule, old: LoadedRule): boolean {
  return coversAll(heir) || canonical(coverOf(heir)) === canonical(coverOf(old));
}

/** Beside an enforced rule a dry run lifts nothing, so it compares as the rule that it becomes. */
export function withoutIdleDryRuns(allows: readonly ResolvedRule[]): readonly ResolvedRule[] {
  if (allows.every(({ rule }) => isDryRun(rule))) return allows;
  return allows.map((one) =>
    isDryRun(one.rule) ? { ...one, terms: { ...one.terms, mode: undefined, until: undefined } } : one,
  );
}

/** Returns the dry runs that only record until they end, because an enforced rule has the operation, with any algorithm. */
export function idleDryRuns(rules: readonly ResolvedRule[]): ResolvedRule[] {
  const allows = rules.filter(
    ({ rule, operation }) => rule.effect === 'allow' && rule.operations.includes(operation),
  );
  const dryRuns = allows.filter(({ rule }) => isDryRun(rule));
  return dryRuns.length < allows.length ? dryRuns : [];
}

/** True if `next` may serve while `old`, one of `withoutIdleDryRuns`, only recorded. */
export function servesSooner(old: ResolvedRule, next: ResolvedRule): boolean {
  const end = old.rule.dynamic?.observeUntil;
  return end !== undefined && old.terms['mode'] === undefined && next.rule.dynamic?.observeUntil !== end;
}

function coversAll(rule: LoadedRule): boolean {
  return coverOf(rule).every((part) => part === null);
}

function coverOf({ dynamic }: LoadedRule): unknown[] {
  const { when, observeUntil, schedule, typed = {} } = dynamic ?? {};
  const parts = [when, observeUntil, schedule?.notBefore, schedule?.notAfter, ...nameLists(typed)];
  return parts.map((part) => part ?? null);
}
