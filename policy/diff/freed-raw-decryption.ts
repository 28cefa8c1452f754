/** Finds the rules for `decrypt-raw` that a rule for `decrypt` no longer holds. The search for access compares one operation at a time. */

import { isDryRun, Precedence } from '../decide/precedence.ts';
import { rulesOverlap } from '../load/lint-rules.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { asRawDecryption, holdsOnlyAsDecrypt } from '../load/raw-decryption.ts';
import type { AccessChange } from './diff-access.ts';
import { freedRules } from './restrictive-change.ts';

interface FreedRule {
  /** The rule for `decrypt` in the old policy. */
  readonly was: LoadedRule;
  readonly freed: LoadedRule;
}

/** A rule with more key patterns is reported for all keys, so that the lines do not multiply. */
const MAX_KEY_PATTERNS = 10;

export function freedRawDecryption(before: PolicyText, after: PolicyText): FreedRule[] {
  if (!before.loaded.rules.some(allowsRaw)) return [];
  const uncovered = freedRules(before, after).filter(
    ({ was, freed }) => holdsOnlyAsDecrypt(was) && allowsRaw(freed),
  );
  return [...uncovered, ...endedHolds(before.loaded, after.loaded)];
}

/** Says who gains by the freed rules. */
export function rawDecryptionGains(before: PolicyText, after: PolicyText): AccessChange[] {
  const byId = Map.groupBy(freedRawDecryption(before, after), ({ freed }) => freed.id);
  return after.loaded.rules.filter(allowsRaw).flatMap((rule) => {
    const holders = byId.get(rule.id)?.map(({ was }) => `the terms of rule ${was.id}`);
    if (holders === undefined) return [];
    const gain = {
      change: 'gains',
      operation: 'decrypt-raw',
      algorithms: [],
      rules: [rule.id],
      isTypedKey: false,
      isConditional: true,
      widenedBy: [...new Set(holders)],
    } as const;
    const patterns = rule.keys.length > MAX_KEY_PATTERNS ? ['**'] : rule.keys.map(({ text }) => text);
    return rule.workloads.flatMap(({ text }) => patterns.map((keys) => ({ ...gain, workloads: text, keys })));
  });
}

/** A hold also ends with a dry run's `mode`, by `alternatives`, or if a rule with a new id replaces the held one. */
function* endedHolds(before: LoadedPolicy, after: LoadedPolicy): Generator<FreedRule> {
  if (before.tenants.length === 0 && !before.rules.some(isDryRun)) return;
  const oldOrder = new Precedence(before);
  const newOrder = new Precedence(after);
  const oldRaw = before.rules.filter(allowsRaw);
  const newRaw = after.rules.filter(allowsRaw);
  const oldIds = new Set(oldRaw.map(({ id }) => id));
  const next = new Map(after.rules.map((rule) => [rule.id, rule]));
  for (const was of before.rules.filter(holdsOnlyAsDecrypt)) {
    const covered = asRawDecryption(was);
    const held = oldRaw.filter((rule) => oldOrder.holds(was, rule) && rulesOverlap(covered, rule));
    if (held.length === 0) continue;
    const heldIds = new Set(held.map(({ id }) => id));
    const now = next.get(was.id);
    const isFreed = (rule: LoadedRule): boolean => {
      if (oldIds.has(rule.id) && !heldIds.has(rule.id)) return false;
      if (now !== undefined && newOrder.holds(now, rule)) return false;
      return rulesOverlap(covered, rule);
    };
    yield* newRaw.filter(isFreed).map((freed) => ({ was, freed }));
  }
}

function allowsRaw({ effect, operations }: LoadedRule): boolean {
  return effect === 'allow' && operations.includes('decrypt-raw');
}
