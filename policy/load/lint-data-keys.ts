/** Warns if a caller that is denied `encrypt` can still encrypt under the key, with a data key. */

import { canonical } from '../names/canonical.ts';
import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import type { Report } from '../source/report.ts';
import type { Tenant } from '../tenant.ts';
import { overrides } from '../terms/emergency.ts';
import { rulesOverlap } from './lint-rules.ts';
import type { LoadedRule } from './load-rule.ts';
import { ruleSearch, warnOfIncomplete } from './rule-search.ts';
import { findPair, type TermOverlaps } from './term-overlap.ts';

const DATA_KEY = 'generate-data-key';
const SIDES = ['keys', 'workloads'] as const;

export function warnOfOpenDataKeys(
  rules: readonly LoadedRule[],
  tenantOf: (id: string) => Tenant | undefined,
  overlaps: TermOverlaps,
  report: Report,
): void {
  const denials = rules.filter(deniesOnlyEncrypt);
  if (denials.length === 0) return;
  const forDataKeys = rules.filter(({ operations }) => operations.includes(DATA_KEY));
  const { allow = [], deny = [] } = Object.groupBy(forDataKeys, ({ effect }) => effect);
  const incomplete = warnOfIncomplete('open data keys', report);
  const findAllow = ruleSearch(allow, SIDES, incomplete);
  const findDeny = ruleSearch(deny, SIDES, incomplete);
  for (const denial of denials) {
    const { id, index, dynamic } = denial;
    // The condition is left out: it is about another request, and also denies if it fails.
    const denied: LoadedRule = {
      ...denial,
      operations: [DATA_KEY],
      dynamic: dynamic && { ...dynamic, when: undefined },
    };
    const pair = findPair(findAllow, denial, (opener) => {
      if (!rulesOverlap(denied, opener) || overrides(opener, denial)) return undefined;
      if (findDeny(denial, (other) => closes(other, denial, opener))) return undefined;
      return overlaps.between([denied], [asEnforced(opener)], 'same caller');
    });
    if (pair === undefined) continue;
    // A tenant's owners must not learn the ids of the platform's rules.
    const isVisible = [undefined, tenantOf(pair.b.id)].includes(tenantOf(id));
    const opener = isVisible ? `the rule \`${pair.b.id}\`` : 'another rule';
    const allows = pair.overlap === 'certain' && dynamic?.when === undefined ? 'allows' : 'may allow';
    report.warn(
      ['rules', index, 'operations'],
      `the rule \`${id}\` denies \`encrypt\`, but ${opener} ${allows} the same caller \`${DATA_KEY}\`, which also encrypts under the key: deny that too, or write \`operations: [all]\``,
    );
  }
}

function deniesOnlyEncrypt({ effect, operations }: LoadedRule): boolean {
  return effect === 'deny' && operations.includes('encrypt') && !operations.includes(DATA_KEY);
}

/** A dry run lifts a rule's terms. */
function asEnforced(rule: LoadedRule): LoadedRule {
  return rule.dynamic?.observeUntil === undefined ? rule : { ...rule, dynamic: undefined };
}

/** True if `other` denies the data keys of `opener` wherever `denial` denies encryption. */
function closes(other: LoadedRule, denial: LoadedRule, opener: LoadedRule): boolean {
  for (const part of ['dynamic', 'algorithms'] as const) {
    if (other[part] !== undefined && canonical(other[part]) !== canonical(denial[part])) return false;
  }
  return SIDES.every((side) => {
    const isOpen = (pattern: Pattern): boolean => !other[side].some((wide) => patternCovers(wide, pattern));
    const open = opener[side].filter(isOpen);
    return !denial[side].filter(isOpen).some((one) => open.some((pattern) => patternsOverlap(one, pattern)));
  });
}
