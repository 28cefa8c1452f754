/** Finds the rules that share each named limit. */

import type { Report } from '../source/report.ts';
import type { LoadedRule } from './load-rule.ts';

/** Maps each name to the sorted ids of its rules, and refuses a name that has none. */
export function loadLimitUsers(
  names: readonly string[],
  rules: readonly LoadedRule[],
  report: Report,
): ReadonlyMap<string, readonly string[]> {
  const users = new Map<string, string[]>(names.map((name) => [name, []]));
  for (const { id, dynamic } of rules) {
    for (const { name } of dynamic?.limits ?? []) {
      if (name !== undefined) users.get(name)?.push(id);
    }
  }
  for (const [name, ids] of users) {
    ids.sort();
    if (ids.length > 0) continue;
    report.refuseIfNew(
      ['unused-limit', name],
      ['limits', name],
      `the limit \`${name}\` limits nothing: add \`limits: [${name}]\` to the rules that it is for, or delete it`,
    );
  }
  return users;
}
