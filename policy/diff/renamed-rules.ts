/** Recognises the allow rules that only get a new id. They keep their counts: see `load/carry.ts`. */

import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { isIdOf } from '../tenant.ts';
import type { ResolvedRule } from './compared-rules.ts';
import { listOf } from './diff-parts.ts';
import type { RuleTerms } from './directions.ts';

export interface Rename {
  readonly from: string;
  readonly to: string;
  /** True if the rule has `dormant-after`, which counts by id. */
  readonly restartsDormancy: boolean;
}

/** The fields that may differ. Other rules' new ids change `alternatives`, which the diff still compares. */
const BLANKS = { id: '', description: '', alternatives: '' };

/** Maps the new id of each renamed rule to its former one. A rule with several equal candidates is left out. */
export function formerIdsOf(before: PolicyText, after: PolicyText): Map<string, string> {
  const removed = rulesOnlyIn(before, after);
  const formerIds = new Map<string, string>();
  for (const [text, [rule, ...copies]] of rulesOnlyIn(after, before)) {
    const [old, ...others] = removed.get(text) ?? [];
    if (rule === undefined || old === undefined) continue;
    if (copies.length === 0 && others.length === 0) formerIds.set(rule.id, old.id);
  }
  return formerIds;
}

/** Groups the allow rules whose ids `other` lacks by their file and their text. */
function rulesOnlyIn({ loaded, document }: PolicyText, other: PolicyText): Map<string, LoadedRule[]> {
  const otherIds = new Set(other.loaded.rules.map(({ id }) => id));
  const written = listOf(document.rules);
  const rules = loaded.rules.filter(({ id, effect }) => effect === 'allow' && !otherIds.has(id));
  return Map.groupBy(rules, ({ id, index }) => {
    const tenant = loaded.tenants.find((one) => isIdOf(one, id))?.id ?? '';
    return canonical([tenant, { ...written[index], ...BLANKS }]);
  });
}

export function renamesAmong(rules: readonly ResolvedRule[]): Rename[] {
  return rules.flatMap(({ rule, formerIds }) => {
    const from = formerIds.get(rule.id);
    if (from === undefined) return [];
    return { from, to: rule.id, restartsDormancy: rule.dormantAfterMs !== undefined };
  });
}

/** Puts the former ids into a rule's terms. The rule keeps its own id, on which its precedence depends. */
export function withFormerIds(one: ResolvedRule): ResolvedRule {
  const former = (id: string): string => one.formerIds.get(id) ?? id;
  const terms: RuleTerms = one.terms;
  const counters = terms.counters && former(terms.counters);
  return { ...one, terms: { ...terms, counters, alternatives: terms.alternatives?.map(former) } };
}
