/** Recognises the parts of a rule with limits that was split without multiplying them. */

import type { Limit } from '../../../../policy/decision.ts';
import { rulesOverlap } from '../../../../policy/load/lint-rules.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { type Pattern, patternsOverlap } from '../../../../policy/rule/pattern.ts';

/** A part with a new id has counters of its own. Under a window up to this long, that makes no difference a day later. */
const MAX_WINDOW_MS = 86_400_000;

/** Returns a test for the id of an allow rule in `after`. It judges only the state that the broker keeps by rule id. */
export function splitPartTest(before: LoadedPolicy, after: LoadedPolicy): (id: string) => boolean {
  const overlapping = ({ rules }: LoadedPolicy, rule: LoadedRule): LoadedRule[] =>
    rules.filter((one) => one.effect === 'allow' && rulesOverlap(one, rule));
  const known = new Map<LoadedRule, boolean>();
  return (id) => {
    const part = after.rules.find((rule) => rule.id === id);
    const [whole, other] = part === undefined ? [] : overlapping(before, part);
    if (whole === undefined || other !== undefined) return false;
    const isSplit = known.get(whole) ?? keepsLimits(whole, overlapping(after, whole));
    known.set(whole, isSplit);
    return isSplit;
  };
}

function keepsLimits({ dynamic, dormantAfterMs }: LoadedRule, parts: readonly LoadedRule[]): boolean {
  if (parts.length < 2 || dynamic === undefined) return false;
  if (dynamic.guards.length > 0 || dormantAfterMs !== undefined) return false;
  // A named limit keeps its counters, whichever rule lists it.
  const own = dynamic.limits.filter(({ name }) => name === undefined);
  if (own.some(({ perMs = Infinity }) => perMs > MAX_WINDOW_MS)) return false;
  return own.every((limit) =>
    parts.every((part, i) => parts.slice(0, i).every((other) => countApart(limit, part, other))),
  );
}

/** True if no requests under the two parts shared a counter under the whole rule. */
function countApart({ by }: Limit, one: LoadedRule, other: LoadedRule): boolean {
  if (by.includes('workload') && areDisjoint(one.workloads, other.workloads)) return true;
  return by.includes('key') && areDisjoint(one.keys, other.keys);
}

function areDisjoint(some: readonly Pattern[], others: readonly Pattern[]): boolean {
  return !some.some((one) => others.some((other) => patternsOverlap(one, other)));
}
