/** Says what is wrong with a policy file, and what it comes to. */

import type { SourceIssue } from '../source/source-issue.ts';
import { type LoadedPolicy, loadPolicy, type PolicyOptions } from './load.ts';

interface PolicySummary {
  readonly allowRules: number;
  readonly denyRules: number;
  readonly roles: number;
}

export interface PolicyCheck {
  /** Any of them, and the policy is refused whole. */
  readonly issues: readonly SourceIssue[];
  /** What is allowed to be so and probably is not meant. */
  readonly warnings: readonly SourceIssue[];
  /** Undefined when there are issues. Administrators of lastmile.yaml are not counted among the roles. */
  readonly summary: PolicySummary | undefined;
}

/** What `lastmile policy check FILE` says. */
export function checkPolicy(bytes: Uint8Array, options: PolicyOptions = {}): PolicyCheck {
  return describeCheck(loadPolicy(bytes, options), options);
}

/** The same of one that was loaded with these options. */
export function describeCheck(
  { issues, warnings, rules, roles }: LoadedPolicy,
  options: Pick<PolicyOptions, 'administrators'>,
): PolicyCheck {
  if (issues.length > 0) return { issues, warnings, summary: undefined };
  const denyRules = rules.filter((rule) => rule.effect === 'deny').length;
  const ownRoles =
    roles.filter(({ tenant }) => tenant === undefined).length -
    Number((options.administrators?.length ?? 0) > 0);
  return { issues, warnings, summary: { allowRules: rules.length - denyRules, denyRules, roles: ownRoles } };
}
