/** Defines how methods inherit `lifecycle` rules, and refuses a rule that forgets some. */

import { patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { LIFECYCLE_METHODS } from '../schema/quorum-schema.ts';
import type { Report } from '../source/report.ts';
import type { TenantOf } from './check-alternatives.ts';
import type { LoadedLifecycleRule } from './load-quorum.ts';

/** A method that no rule names inherits these, transitively. All that create key material lead to `Admin.CreateKey`. */
export const INHERITS_FROM: Readonly<Record<string, readonly string[]>> = {
  'Admin.ImportKey': ['Admin.CreateKey'],
  'Admin.PrepareKeyVersion': ['Admin.CreateKey'],
  'Admin.BindKeyVersion': ['Admin.ImportKey'],
  'Admin.RotateKey': ['Admin.ActivateKeyVersion', 'Admin.PrepareKeyVersion'],
  'Admin.RotateLogKey': ['Admin.RotateKey'],
  'Admin.StartRotationPlan': ['Admin.RotateKey'],
};

const CREATING = ['Admin.CreateKey', 'Admin.ImportKey', 'Admin.PrepareKeyVersion', 'Admin.RotateKey'];

type Coverage = Pick<LoadedLifecycleRule, 'methods' | 'keys'>;

/** True if the rule names the method, or one that it inherits from. */
export function guardsMethod(rule: Pick<Coverage, 'methods'>, method: string): boolean {
  if (rule.methods.some((named) => named === method)) return true;
  return (INHERITS_FROM[method] ?? []).some((parent) => guardsMethod(rule, parent));
}

/** True if `rule` names a method that would otherwise inherit `parent` on some key. */
export function namesHeirOf({ methods, keys }: Coverage, parent: Coverage): boolean {
  return (
    methods.some((method) => guardsMethod(parent, method)) &&
    (keys?.some((key) => parent.keys?.some((other) => patternsOverlap(key, other)) ?? true) ?? true)
  );
}

/**
 * Refuses a rule that guards new key material, but leaves other methods open on its keys without saying so.
 * Each file is judged by itself, so that no change of the platform's can invalidate a tenant's.
 */
export function checkUnguardedMethods(
  rules: readonly LoadedLifecycleRule[],
  tenantOf: TenantOf,
  report: Report,
): void {
  const files = Map.groupBy(rules, ({ id }) => tenantOf(id));
  for (const [i, rule] of rules.entries()) {
    const { id, methods, exceptMethods = [] } = rule;
    for (const method of exceptMethods.filter((one) => guardsMethod(rule, one))) {
      report.refuseIfNew(
        ['excepted-but-guarded', id, method],
        ['lifecycle', i, 'except-methods'],
        `${method} needs approval, because \`methods\` names it or a method that it inherits from: remove it from \`except-methods\``,
      );
    }
    if (!methods.some((method) => CREATING.includes(method))) continue;
    const unguarded = LIFECYCLE_METHODS.filter(
      (method) => !exceptMethods.includes(method) && isUnguarded(method, rule, files.get(tenantOf(id)) ?? []),
    );
    // One finding for each method, so that a known one covers no other. Equal messages are listed once.
    for (const method of unguarded) {
      report.refuseIfNew(
        ['unguarded-methods', id, method],
        ['lifecycle', i, 'methods'],
        `the lifecycle rule \`${id}\` leaves ${unguarded.join(', ')} unguarded: add them to \`methods\`, or to \`except-methods\` if they need no approval by this rule`,
      );
    }
  }
}

function isUnguarded(
  method: string,
  { keys }: LoadedLifecycleRule,
  rules: readonly LoadedLifecycleRule[],
): boolean {
  const guarding = rules.filter((rule) => guardsMethod(rule, method));
  if (guarding.some((rule) => rule.keys === undefined)) return false;
  if (keys === undefined) return true;
  // A rule for named keys is not expected to guard the log's key.
  if (method === 'Admin.RotateLogKey') return false;
  return !keys.every((key) => guarding.some((rule) => rule.keys?.some((wide) => patternCovers(wide, key))));
}
