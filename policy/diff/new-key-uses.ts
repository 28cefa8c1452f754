/** Finds who gets a new use of a key that a rule with a quorum names. */

import { isRsaEncryption } from '../../hsm-adapters/algorithms.ts';
import { type Pattern, patternsOverlap } from '../rule/pattern.ts';
import { newlyCombinedRules } from './combined-rules.ts';
import type { ComparedRule } from './compared-rules.ts';
import { type AccessChange, ChangeFinder, changedKeyClasses } from './diff-access.ts';
import { accessLine } from './format-diff.ts';
import { freedRawDecryption } from './freed-raw-decryption.ts';
import { isGuarded, type PolicyChange, type Weakening } from './policy-change.ts';

export function* newKeyUses(change: PolicyChange): Generator<Weakening> {
  const guarded = change.rules.filter(isGuarded);
  if (guarded.length === 0) return;
  yield* gainsByOneRule(change);
  for (const { keys, reason } of gainsByTwoRules(change)) {
    const affected = guarded.filter(({ rule }) => overlap(rule.keys, keys));
    yield* affected.map(({ rule }) => ({ rule: rule.id, reason }));
  }
}

function gainsByOneRule({ before, after, rules, parts, budget }: PolicyChange): Weakening[] {
  const found: Weakening[] = [];
  const finderFor = (guarded: readonly ComparedRule[]): ChangeFinder =>
    new ChangeFinder(budget, (access, matching) => {
      if (!isNewUse(access)) return;
      // The voters of another workload's quorum have no say in who votes for this one.
      const affected = changesOnlyVotes(access) ? matching.filter(isGuarded) : guarded;
      for (const { rule } of affected) found.push({ rule: rule.id, reason: accessLine(access) });
    });
  // A finder reports a change once, so only keys under the same quorums can share one.
  const finders = new Map<string, ChangeFinder>();
  for (const key of changedKeyClasses({ before, after }, rules, parts, budget)) {
    const guarded = [...key.rules.keys()].filter(isGuarded);
    if (guarded.length === 0) continue;
    const ids = guarded.map(({ position }) => position).join();
    finders.getOrInsertComputed(ids, () => finderFor(guarded)).examine(key);
  }
  return found;
}

function isNewUse(access: AccessChange): boolean {
  if (access.change !== 'gains' || needsOnlyPublicKey(access)) return false;
  // A renamed rule keeps its counts. It escapes a freeze, which one operator can lift anyway.
  return access.renames?.some(({ restartsDormancy }) => restartsDormancy) ?? true;
}

/** `verify-mac` is not among these: it lets the caller test guesses against the secret key. */
function needsOnlyPublicKey({ operation, algorithms }: AccessChange): boolean {
  if (operation === 'verify') return true;
  return operation === 'encrypt' && algorithms.length > 0 && algorithms.every(isRsaEncryption);
}

function changesOnlyVotes({ widenedBy }: AccessChange): boolean {
  return widenedBy?.every((term) => term.startsWith('quorum.')) ?? false;
}

function* gainsByTwoRules({
  before,
  after,
}: PolicyChange): Generator<{ keys: readonly Pattern[]; reason: string }> {
  const combined = new Set(newlyCombinedRules(before, after).found);
  for (const { id, keys } of [...before.loaded.rules, ...after.loaded.rules]) {
    if (combined.has(id))
      yield { keys, reason: `the rule ${id} may newly allow a delegated request or a migration` };
  }
  for (const { was, freed } of freedRawDecryption(before, after)) {
    yield {
      keys: freed.keys,
      reason: `the rule ${freed.id} may allow decrypt-raw without the terms of ${was.id}`,
    };
  }
}

function overlap(some: readonly Pattern[], others: readonly Pattern[]): boolean {
  return some.some((one) => others.some((other) => patternsOverlap(one, other)));
}
