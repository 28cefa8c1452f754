/** Finds who gets a new use of a key that a rule with a quorum names. */

import { isRsaEncryption } from '../../hsm-adapters/algorithms.ts';
import { type Pattern, parseKeyPattern, patternsOverlap } from '../rule/pattern.ts';
import { isWithin } from '../tenant.ts';
import { newlyCombinedRules } from './combined-rules.ts';
import type { ComparedRule, Side } from './compared-rules.ts';
import { type AccessChange, ChangeFinder, changedKeyClasses, type KeyClass } from './diff-access.ts';
import { accessLine } from './format-diff.ts';
import { freedRawDecryption } from './freed-raw-decryption.ts';
import { isGuarded, type PolicyChange, type Weakening } from './policy-change.ts';
import { areCovered } from './restrictive-change.ts';

interface KeyGain {
  readonly keys: readonly Pattern[];
  readonly reason: string;
}

/** @param loosened the rules with known looser terms, for which no second reason repeats that they allow more */
export function* newKeyUses(change: PolicyChange, loosened: ReadonlySet<string>): Generator<Weakening> {
  const guarded = change.rules.filter(isGuarded);
  if (guarded.length === 0) return;
  yield* gainsByKey(change, loosened);
  for (const { keys, reason } of [...gainsByTwoRules(change), ...newOwners(change)]) {
    const affected = guarded.filter(({ rule }) => overlap(rule.keys, keys));
    yield* affected.map(({ rule }) => ({ rule: rule.id, reason }));
  }
}

function gainsByKey(
  { before, after, rules, parts, budget }: PolicyChange,
  loosened: ReadonlySet<string>,
): Weakening[] {
  const found: Weakening[] = [];
  const finderFor = (guarded: readonly ComparedRule[]): ChangeFinder =>
    new ChangeFinder(budget, (access, matching) => {
      if (!isNewUse(access)) return;
      // The voters of another workload's quorum have no say in who votes for this one.
      const affected = changesOnlyVotes(access) ? matching.filter(isGuarded) : guarded;
      for (const { rule } of affected) {
        const isKnown = loosened.has(rule.id) && access.widenedBy && access.rules.join() === rule.id;
        if (!isKnown) found.push({ rule: rule.id, reason: accessLine(access) });
      }
    });
  // A finder reports a change once, so only keys under the same quorums can share one.
  const finders = new Map<string, ChangeFinder>();
  for (const key of changedKeyClasses({ before, after }, rules, parts, budget)) {
    const guarded = [...key.rules.keys()].filter(isGuarded);
    if (guarded.length === 0) continue;
    for (const reason of gainsWithoutRequest(key)) {
      found.push(...guarded.map(({ rule }) => ({ rule: rule.id, reason })));
    }
    const ids = guarded.map(({ position }) => position).join();
    finders.getOrInsertComputed(ids, () => finderFor(guarded)).examine(key);
  }
  return found;
}

/** Finds what an operator gains from a key's settings, although no workload gains anything. */
function* gainsWithoutRequest(key: KeyClass): Generator<string> {
  const [old] = key.before.policy.loaded.keys;
  const [next] = key.after.policy.loaded.keys;
  if (next?.rotation?.needs === 'certificate' && old?.rotation?.needs !== 'certificate') {
    yield '`rotation.needs: certificate` lets operators sign CSRs with its key';
  }
  if (isIssuer(key, 'after') && !isIssuer(key, 'before')) {
    yield 'a rule for `sign-certificate` lets operators sign CSRs and CRLs with its key';
  }
  // Verifiers trust every key at the path, and another entry can take a path that is free.
  const path = old?.publication?.as;
  if (old === undefined || path === undefined) return;
  if (next?.publication?.as !== path) yield `its key is no longer published as ${path}`;
  else if (!areCovered(next.keys, old.keys)) yield `another key is published as ${path}`;
}

function isIssuer({ rules }: KeyClass, side: Side): boolean {
  const allows = rules.keys().filter((one) => one.side === side && one.rule.effect === 'allow');
  return allows.some(({ rule }) => rule.operations.includes('sign-certificate'));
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

function* gainsByTwoRules({ before, after }: PolicyChange): Generator<KeyGain> {
  const combined = new Set(newlyCombinedRules(before, after).found);
  for (const { id, keys } of [...before.loaded.rules, ...after.loaded.rules]) {
    if (!combined.has(id)) continue;
    yield { keys, reason: `the rule ${id} may newly allow a delegated request or a migration` };
  }
  for (const { was, freed } of freedRawDecryption(before, after)) {
    yield {
      keys: freed.keys,
      reason: `the rule ${freed.id} may allow decrypt-raw without the terms of ${was.id}`,
    };
  }
}

function* newOwners({ before, after }: PolicyChange): Generator<KeyGain> {
  for (const { id, prefix } of after.loaded.tenants) {
    if (before.loaded.tenants.some((old) => old.id === id && isWithin(old.prefix, prefix))) continue;
    yield { keys: [parseKeyPattern(`${prefix}/**`)], reason: `the tenant ${id} comes to own its key` };
  }
}

function overlap(some: readonly Pattern[], others: readonly Pattern[]): boolean {
  return some.some((one) => others.some((other) => patternsOverlap(one, other)));
}
