/** Validates the `alternatives` of every rule. */

import type { ParsedRule } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { Tenant } from '../tenant.ts';
import type { LoadedRule } from './load-rule.ts';
import { isStrict } from './strict-rule.ts';

export type TenantOf = (id: string) => Tenant | undefined;

/** @param written the rules in the same order as `rules` */
export function checkAlternatives(
  written: readonly ParsedRule[],
  rules: readonly LoadedRule[],
  tenantOf: TenantOf,
  report: Report,
): void {
  const declaring = rules.filter(({ alternatives }) => alternatives !== undefined);
  if (declaring.length === 0) return;
  const allowIds = rules.filter(({ effect }) => effect === 'allow').map(({ id }) => id);
  const idsByFile = Map.groupBy(allowIds, tenantOf);
  const known = new Set(allowIds);
  for (const rule of declaring) {
    const path = ['rules', rule.index, 'alternatives'];
    if (!isStrict(rule)) {
      report.refuseAtKey(
        path,
        '`alternatives` belongs on the stricter rule: an allow rule with `quorum`, `limits`, `guards` or `windows` that is not for emergencies; move it there, or remove it',
      );
      continue;
    }
    const file = tenantOf(rule.id);
    for (const [i, id] of (written[rule.index]?.alternatives ?? []).entries()) {
      // A tenant may remove its rule at any time, and that must not invalidate the platform's file.
      if (file === undefined && tenantOf(id) !== undefined) continue;
      if (id === rule.id) {
        report.refuse([...path, i], 'a rule is no alternative to itself; remove this id');
      } else if (tenantOf(id) !== file || !known.has(id)) {
        const message = `there is no allow rule ${quoteSource(id)} in this file; remove it from \`alternatives\``;
        report.refuseUnknown([...path, i], message, id, idsByFile.get(file) ?? []);
      }
    }
  }
}
