/** Returns the lines of `policy diff` for a change of the policy. Compares the texts where the audit entry says too little. */

import { diffPolicyTexts } from '../../../../policy/diff/diff.ts';
import { diffLines } from '../../../../policy/diff/format-diff.ts';
import { isCaveat, isUnnamedSearchGain } from '../../../../policy/diff/logged-lines.ts';
import { type Change, listOf } from '../log-records.ts';
import type { PastPolicies } from './past-policies.ts';
import type { AccessStep } from './steps.ts';

export const FIRST_POLICY = 'the first policy in this log, compared with an empty one';
export const CAUGHT_UP =
  "this member may have adopted several changes at once, and logs only the last one's author";
export const NO_TEXTS = "the policies' texts could not be read";
const NO_PREDECESSOR = 'incomplete: the logs that were read do not show the access before this entry';

/** An indented line is a field of the item above it. A caveat says what is missing. */
export async function policyLines(step: AccessStep, policies: PastPolicies): Promise<string[]> {
  const { policy: before } = step.before;
  const { policy: after } = step.after;
  if (before === undefined || after === undefined) return [NO_PREDECESSOR];
  if (before === after) return [];
  // A member that skipped a version compared the new policy with another one.
  const { detail = {} } = step.activations?.find((entry) => entry.detail['before'] === before) ?? {};
  const logged = listOf(detail['differences']).map(String);
  const omitted = Number(detail['furtherDifferences'] ?? 0);
  const isWhole = logged.length > 0 && omitted === 0 && !logged.some(isCaveat);
  const suffices = isWhole && !logged.some(isUnnamedSearchGain);
  const compared = suffices ? logged : await compare(before, after, policies);
  const lines = compared ?? (isWhole ? logged : [missingLine(logged, omitted), ...logged]);
  if (before === '') return [FIRST_POLICY, ...lines];
  return isCatchUp(step.cause) ? [...lines, CAUGHT_UP] : lines;
}

/** True if a member that joined or returned adopted the cluster's policy, whose last change may be one of several. */
export function isCatchUp({ detail: { way = 'went-back', differences } }: Change): boolean {
  return way !== 'went-back' && differences === undefined;
}

async function compare(before: string, after: string, policies: PastPolicies): Promise<string[] | undefined> {
  const old = await policies.text(before);
  const next = old && (await policies.text(after));
  if (old === undefined || next === undefined) return undefined;
  const compared = diffPolicyTexts(old, next);
  return compared.ok ? diffLines(compared.diff) : undefined;
}

function missingLine(logged: readonly string[], omitted: number): string {
  if (omitted > 0) return `incomplete: the audit entry omits ${omitted} lines, and ${NO_TEXTS}`;
  if (logged.length > 0) return `incomplete: ${NO_TEXTS}`;
  return `incomplete: the audit entry lists no differences, and ${NO_TEXTS}`;
}
