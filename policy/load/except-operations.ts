/** Loads `except-operations`, with which a deny rule declares the operations that it leaves open. */

import { ALL_OPERATIONS, coveredOperations, OPERATIONS, type Operation } from '../operations.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';

/** The field changes no decision, so it cannot exempt an operation that the rule denies. */
export function loadExceptOperations(
  rule: RuleDocument,
  path: YamlPath,
  report: Report,
): readonly Operation[] | undefined {
  const excepted = rule['except-operations'];
  if (excepted === undefined) return undefined;
  const at = [...path, 'except-operations'];
  if (rule.effect === 'allow') {
    report.refuseAtKey(at, 'only a deny rule can have `except-operations`; remove it');
    return undefined;
  }
  const denied = coveredOperations(rule);
  for (const [i, operation] of excepted.entries()) {
    if (!denied.includes(operation)) continue;
    report.refuse(
      [...at, i],
      `the rule denies \`${operation}\`, and \`except-operations\` lifts no denial: remove it here, or exempt it in \`operations\`. With \`${ALL_OPERATIONS}\`, write \`when: 'request.operation != "${operation}"'\``,
    );
  }
  return OPERATIONS.filter((operation) => excepted.includes(operation));
}
