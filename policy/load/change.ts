/** Loads a policy as the replacement of the active one. Every path that changes a policy decides here. */

import { type Finding, issuesOf } from '../source/finding.ts';
import { Report } from '../source/report.ts';
import type { SourceIssue } from '../source/source-issue.ts';
import { type ComposedPolicy, composePolicy, tenantFileName } from '../tenants/compose.ts';
import { splitPolicy } from '../tenants/parts.ts';
import { refuseLostCounts } from './carry.ts';
import { reachesFurther } from './finding-reach.ts';
import {
  type LoadedPolicy,
  loadWithFindings,
  MAX_POLICY_BYTES,
  type PolicyOptions,
  refusedPolicy,
} from './load.ts';
import { refuseNewOverlaps } from './new-overlaps.ts';
import { type PolicyText, policyTextOf } from './policy-text.ts';

export interface PolicyComparison {
  readonly before: PolicyText;
  readonly after: PolicyText;
  /** The ids of the tenants whose files differ, and the empty string if the platform's part does. */
  readonly changedFiles: ReadonlySet<string>;
  readonly options: PolicyOptions;
  /** Takes paths in `after`. */
  readonly report: Report;
}

/** The checks that need both policies. Each gets two valid ones, and refuses the change with `report.refuse`. */
const CHANGE_CHECKS: readonly ((change: PolicyComparison) => void)[] = [refuseNewOverlaps, refuseLostCounts];

/** A file can have too many findings of these kinds to list. Once it has one, one of `CHANGE_CHECKS` finds the new ones. */
const KINDS_WITH_CHANGE_CHECK: ReadonlySet<string | undefined> = new Set(['overlap']);

export interface ActivePolicy extends PolicyText {
  readonly bytes: Uint8Array;
  readonly composed: ComposedPolicy;
}

interface LoadedChange extends PolicyText {
  readonly composed: ComposedPolicy;
}

const PLATFORM = '';
const FURTHER = 'the active policy has this error too, but the change extends it to more requests';

/** Loads a policy that is or was active. Pass the options of the change, because findings depend on them. */
export function readActivePolicy(bytes: Uint8Array, given: PolicyOptions): ActivePolicy {
  const options = { ...given, isInForce: true };
  const composed = composePolicy(bytes, options, MAX_POLICY_BYTES);
  const text = policyTextOf(composed, options);
  if (text.loaded.issues.length === 0 || options.evidenceSources === undefined) {
    return { ...text, bytes, composed };
  }
  // An issuer may have left lastmile.yaml since, and that error would hide every finding.
  return { ...policyTextOf(composed, { ...options, mayLackSources: true }), bytes, composed };
}

/**
 * Never throws for bad input. The findings that `active` has too are in `loaded.tolerated`, and others are issues.
 * @param active undefined if there is none, or if its text is lost
 */
export function readPolicyChange(
  bytes: Uint8Array,
  active: ActivePolicy | undefined,
  options: PolicyOptions,
): LoadedChange {
  const composed = composePolicy(bytes, options, MAX_POLICY_BYTES);
  if (!composed.ok || active === undefined || active.loaded.issues.length > 0) {
    return { ...policyTextOf(composed, options), composed };
  }
  const after = { loaded: loadWithFindings(composed, options), document: composed.written };
  if (after.loaded.issues.length > 0) return { ...after, composed };
  const issues = changeRefusals(active, { ...after, bytes, composed }, options);
  if (issues.length === 0) return { ...after, composed };
  return { ...after, composed, loaded: refusedPolicy(issues) };
}

/** Returns why `after` may not replace `before`. Both must be valid apart from their findings. */
export function changeRefusals(
  before: ActivePolicy,
  after: ActivePolicy,
  options: PolicyOptions,
): readonly SourceIssue[] {
  if (!after.composed.ok) return after.composed.issues;
  const changedFiles = filesThatDiffer(before.bytes, after.bytes);
  const report = new Report(after.composed.places, false);
  for (const check of CHANGE_CHECKS) check({ before, after, changedFiles, options, report });
  // The author of one file cannot correct another, and must not learn its ids.
  const changedNames = new Set(
    [...changedFiles].map((id) => (id === PLATFORM ? options.file : tenantFileName(options, id))),
  );
  const added = issuesOf(addedFindings(before.loaded, after.loaded)).filter(({ file }) =>
    changedNames.has(file),
  );
  return [...report.issues, ...added];
}

/** Returns the findings of `after` that `before` lacks, has less often, or has for fewer requests. */
function addedFindings(before: LoadedPolicy, after: LoadedPolicy): Finding[] {
  if (after.tolerated.length === 0) return [];
  const left = new Map<string, number>();
  for (const key of before.tolerated.map(keyOf)) left.set(key, (left.get(key) ?? 0) + 1);
  const oldRules = new Map(before.rules.map((rule) => [rule.id, rule]));
  const newRules = new Map(after.rules.map((rule) => [rule.id, rule]));
  return after.tolerated.flatMap((finding) => {
    const { issue } = finding;
    const key = keyOf(finding);
    const count = left.get(key) ?? 0;
    if (count === 0) return [finding];
    if (KINDS_WITH_CHANGE_CHECK.has(finding.id[0])) return [];
    left.set(key, count - 1);
    if (!reachesFurther(finding, oldRules, newRules)) return [];
    return [{ ...finding, issue: { ...issue, message: `${issue.message} (${FURTHER})` } }];
  });
}

function keyOf({ id }: Finding): string {
  return JSON.stringify(id);
}

export function changesPlatform(before: Uint8Array, after: Uint8Array): boolean {
  return filesThatDiffer(before, after).has(PLATFORM);
}

function filesThatDiffer(before: Uint8Array, after: Uint8Array): ReadonlySet<string> {
  const old = textsByFile(before);
  const next = textsByFile(after);
  return new Set([...old.keys(), ...next.keys()].filter((id) => old.get(id) !== next.get(id)));
}

/** Joining the files adds a final newline to each, which is no change. */
function textsByFile(policy: Uint8Array): ReadonlyMap<string, string> {
  const { platform, files } = splitPolicy(policy);
  const all = [{ tenant: PLATFORM, bytes: platform }, ...files];
  return new Map(
    all.map(({ tenant, bytes }) => [tenant, new TextDecoder().decode(bytes).replace(/\n$/, '')]),
  );
}
