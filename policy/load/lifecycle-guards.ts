/** Defines how methods inherit `lifecycle` rules, and warns about methods that remain unguarded. */

import { patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { LIFECYCLE_METHODS } from '../schema/quorum-schema.ts';
import type { Report } from '../source/report.ts';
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

const guards = (rule: LoadedLifecycleRule, method: string): boolean =>
  rule.methods.some((named) => named === method) ||
  (INHERITS_FROM[method] ?? []).some((parent) => guards(rule, parent));

/** True if `rule` names a method that would otherwise inherit `parent` on some key. */
export function namesHeirOf({ methods, keys }: LoadedLifecycleRule, parent: LoadedLifecycleRule): boolean {
  return (
    methods.some((method) => guards(parent, method)) &&
    (keys?.some((key) => parent.keys?.some((other) => patternsOverlap(key, other)) ?? true) ?? true)
  );
}

/** Warns, for each rule that guards new key material, about the methods that need no approval on some of its keys. */
export function warnOfUnguardedMethods(rules: readonly LoadedLifecycleRule[], report: Report): void {
  for (const [i, { id, methods, keys }] of rules.entries()) {
    if (!methods.some((method) => CREATING.includes(method))) continue;
    const unguarded = LIFECYCLE_METHODS.filter((method) => {
      const guarding = rules.filter((rule) => guards(rule, method));
      if (guarding.some((rule) => rule.keys === undefined)) return false;
      if (keys === undefined) return true;
      // A rule for named keys is not expected to guard the log's key.
      if (method === 'Admin.RotateLogKey') return false;
      return !keys.every((key) =>
        guarding.some((rule) => rule.keys?.some((wide) => patternCovers(wide, key))),
      );
    });
    if (unguarded.length > 0)
      report.warn(
        ['lifecycle', i, 'methods'],
        `the lifecycle rule \`${id}\` leaves ${unguarded.join(', ')} unguarded: one operator can call them on its keys without approval; add them to \`methods\``,
      );
  }
}
