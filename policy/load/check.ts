/** Validates a policy file and summarizes it for `lastmile policy check`. */

import type { SourceIssue } from '../source/source-issue.ts';
import { type LoadedPolicy, loadPolicy, type PolicyOptions } from './load.ts';

interface PolicySummary {
  readonly allowRules: number;
  readonly denyRules: number;
  readonly roles: number;
}

export interface PolicyCheck {
  readonly issues: readonly SourceIssue[];
  readonly warnings: readonly SourceIssue[];
  /** How many more warnings there are, if any. */
  readonly omittedWarnings?: number | undefined;
  /** Undefined if there are issues. `roles` does not count the administrators in lastmile.yaml. */
  readonly summary: PolicySummary | undefined;
}

export function checkPolicy(bytes: Uint8Array, options: PolicyOptions = {}): PolicyCheck {
  return describeCheck(loadPolicy(bytes, options), options);
}

/** Like `checkPolicy`, for a policy that was already loaded with these options. Tolerated findings become warnings. */
export function describeCheck(
  { issues, warnings, omittedWarnings = 0, tolerated, rules, roles }: LoadedPolicy,
  options: Pick<PolicyOptions, 'administrators'>,
  omittedFindings = 0,
): PolicyCheck {
  if (issues.length > 0) return { issues, warnings, summary: undefined };
  const denyRules = rules.filter((rule) => rule.effect === 'deny').length;
  const ownRoles =
    roles.filter(({ tenant }) => tenant === undefined).length -
    Number((options.administrators?.length ?? 0) > 0);
  return {
    issues,
    warnings: [...tolerated.map(({ issue }) => issue), ...warnings],
    omittedWarnings: omittedWarnings + omittedFindings || undefined,
    summary: { allowRules: rules.length - denyRules, denyRules, roles: ownRoles },
  };
}
