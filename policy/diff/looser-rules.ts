/** Compares each rule that has a quorum with what becomes of it, whatever other rules allow or deny. */

import type { PolicyText } from '../load/policy-text.ts';
import type { Operation } from '../operations.ts';
import { readsClock } from '../terms/rule-terms.ts';
import type { ComparedRule, ResolvedRule } from './compared-rules.ts';
import { gainedTerms } from './gained-terms.ts';
import { looserTermReasons } from './looser-terms.ts';
import { isGuarded, type PolicyChange, type Weakening } from './policy-change.ts';
import { withFormerIds } from './renamed-rules.ts';
import { areCovered, isWithin } from './restrictive-change.ts';
import { sampleNames } from './sample-names.ts';
import { resolvedTerms } from './wider-terms.ts';

export function* looserRules(change: PolicyChange): Generator<Weakening> {
  const allows = change.rules.filter(({ side, rule }) => side === 'after' && rule.effect === 'allow');
  const heirs = new Map(allows.map((one) => [one.formerIds.get(one.rule.id) ?? one.rule.id, one]));
  for (const was of change.rules.filter(isGuarded)) {
    const heir = heirs.get(was.rule.id);
    const reasons = heir === undefined ? ['its rule is removed'] : looserRule(change, was, heir);
    yield* reasons.map((reason) => ({ rule: was.rule.id, reason }));
  }
}

function looserRule(
  { before, after, budget }: PolicyChange,
  was: ComparedRule,
  heir: ComparedRule,
): string[] {
  const reasons: string[] = [];
  if (!areCovered(was.rule.keys, heir.rule.keys)) reasons.push('its rule no longer names all of its keys');
  if (!isWithin(heir.rule, was.rule)) reasons.push('its rule matches more requests');
  if (heir.rule.id !== was.rule.id && was.rule.dormantAfterMs !== undefined) {
    reasons.push('the new id of its rule restarts `dormant-after`');
  }
  if (readsClock(was.rule.dynamic) && after.loaded.maxClockDoubtMs > before.loaded.maxClockDoubtMs) {
    reasons.push('`clock.maxDoubt` rises, and its rule depends on the time');
  }
  // The key selects a tenant's profiles. `newKeyUses` compares the settings of every key.
  const [key] = was.rule.keys.flatMap((pattern) => sampleNames(pattern, new Set()));
  for (const operation of heir.rule.operations) {
    const old = resolved(before, was, operation, key);
    const next = withFormerIds(resolved(after, heir, operation, key));
    reasons.push(...looserTermReasons(old.terms, next.terms, gainedTerms([old], [next], budget)));
  }
  return reasons;
}

function resolved(
  text: PolicyText,
  one: ComparedRule,
  operation: Operation,
  key: readonly string[] | undefined,
): ResolvedRule {
  return { ...one, operation, terms: resolvedTerms(text, one.rule, one.written, { operation, key }) };
}
