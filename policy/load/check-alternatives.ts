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
  const idsByFile = new Map(
    Map.groupBy(allowIds, tenantOf)
      .entries()
      .map(([file, ids]) => [file, new Set(ids)]),
  );
  for (const rule of declaring) {
    if (!isStrict(rule)) {
      report.refuseAtKey(
        ['rules', rule.index, 'alternatives'],
        '`alternatives` belongs on the stricter rule: an allow rule with `quorum`, `limits`, `guards` or `windows` that is not for emergencies; move it there, or remove it',
      );
      continue;
    }
    const known = idsByFile.get(tenantOf(rule.id)) ?? new Set();
    checkIds(rule, written[rule.index]?.alternatives ?? [], known, tenantOf, report);
  }
}

/** @param known the allow rules of the rule's own file, so that an error reveals nothing about another */
function checkIds(
  rule: LoadedRule,
  ids: readonly string[],
  known: ReadonlySet<string>,
  tenantOf: TenantOf,
  report: Report,
): void {
  const isOfPlatform = tenantOf(rule.id) === undefined;
  for (const [i, id] of ids.entries()) {
    const path = ['rules', rule.index, 'alternatives', i];
    // A tenant may remove its rule at any time, and that must not invalidate the platform's file.
    if (isOfPlatform && tenantOf(id) !== undefined) continue;
    if (id === rule.id) report.refuse(path, 'a rule is no alternative to itself; remove this id');
    if (known.has(id)) continue;
    const message = `there is no allow rule ${quoteSource(id)} in this file; correct the id, or remove it from \`alternatives\``;
    report.refuseUnknown(path, message, id, [...known]);
  }
}
