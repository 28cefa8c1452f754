/** Compares two policies, reporting both the changes to their text and the resulting changes in access. */

import type { PolicyOptions } from '../load/load.ts';
import { type PolicyText, readPolicyText } from '../load/policy-text.ts';
import type { SourceIssue } from '../source/source-issue.ts';
import { type AccessChange, accessChanges } from './diff-access.ts';
import { type PartChange, partChanges } from './diff-parts.ts';

export interface PolicyDiff {
  readonly parts: readonly PartChange[];
  readonly access: readonly AccessChange[];
  /** True if there were too many name combinations to evaluate, so `access` is incomplete. */
  readonly isCut: boolean;
}

type PolicyDiffResult =
  | { readonly ok: true; readonly diff: PolicyDiff }
  | { readonly ok: false; readonly issues: readonly SourceIssue[] };

/** Returns the diff, or the issues of the first invalid policy. */
export function diffPolicies(
  before: Uint8Array,
  after: Uint8Array,
  options: { readonly before?: PolicyOptions; readonly after?: PolicyOptions } = {},
): PolicyDiffResult {
  const old = readPolicyText(before, options.before);
  if (old.loaded.issues.length > 0) return { ok: false, issues: old.loaded.issues };
  return diffPolicyTexts(old, readPolicyText(after, options.after));
}

/** @param maxPairs the maximum number of workload and key pairs to evaluate; defaults to 20,000 */
export function diffPolicyTexts(before: PolicyText, after: PolicyText, maxPairs?: number): PolicyDiffResult {
  for (const { loaded } of [before, after]) {
    if (loaded.issues.length > 0) return { ok: false, issues: loaded.issues };
  }
  const parts = partChanges(before.document, after.document);
  return { ok: true, diff: { parts, ...accessChanges(before, after, parts, maxPairs) } };
}
