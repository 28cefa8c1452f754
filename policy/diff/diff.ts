/** Compares two policies, reporting both the changes to their text and the resulting changes in access. */

import { type CarryPlan, planCarry } from '../load/carry.ts';
import type { PolicyOptions } from '../load/load.ts';
import { type PolicyText, readPolicyText } from '../load/policy-text.ts';
import type { SourceIssue } from '../source/source-issue.ts';
import { type AccessChange, type AccessSearch, accessChanges, foundChanges } from './diff-access.ts';
import { type PartChange, partChanges } from './diff-parts.ts';
import { foundGains } from './found-gains.ts';
import { rawDecryptionGains } from './freed-raw-decryption.ts';
import type { Gain } from './gain-ranks.ts';
import { movedKeyLines } from './key-entries.ts';
import type { EndingOverlap } from './lasting-overlaps.ts';
import { otherGains } from './other-gains.ts';
import { rankChange } from './ranked-change.ts';
import { unanimityWarnings } from './spare-approvers.ts';
import { voidedRules } from './voided-rules.ts';
import { writtenPolicy } from './wider-terms.ts';

export type PolicyDiff = AccessSearch & {
  readonly parts: readonly PartChange[];
  /** Who gains which power, most dangerous first. */
  readonly gains?: readonly Gain[];
  /** The changed items, such as roles, that may grant a power that `access` does not cover. */
  readonly otherGains?: readonly string[];
  /** The rules under which open requests and unused approvals become void. */
  readonly voids?: readonly string[];
  /** Lines with the old and new settings of the keys whose entry in `keys` changes. */
  readonly movedKeys?: readonly string[];
  /** Sentences about the quorums that lose their last spare approver, as when 2 of 3 becomes 2 of 2. */
  readonly unanimous?: readonly string[];
  /** From `endingOverlaps`, which needs the policies' bytes. */
  readonly endingOverlaps?: readonly EndingOverlap[];
  /** Which limits and guards keep the count of another, and which start afresh. */
  readonly counts?: Pick<CarryPlan, 'kept' | 'afresh'>;
};

type PolicyDiffResult =
  | { readonly ok: true; readonly diff: PolicyDiff }
  | { readonly ok: false; readonly issues: readonly SourceIssue[] };

/** Returns the diff, or the issues of the first invalid policy. */
export function diffPolicies(
  before: Uint8Array,
  after: Uint8Array,
  options: { readonly before?: PolicyOptions; readonly after?: PolicyOptions; readonly now?: number } = {},
): PolicyDiffResult {
  const old = readPolicyText(before, options.before);
  if (old.loaded.issues.length > 0) return { ok: false, issues: old.loaded.issues };
  return diffPolicyTexts(old, readPolicyText(after, options.after), undefined, options.now);
}

/**
 * @param maxSteps replaces the bound on the search; see `SearchBudget`
 * @param now if given, removing a change freeze that ended before this time is no gain
 * @param carry a broker's plan, which also knows its earlier policies
 */
export function diffPolicyTexts(
  before: PolicyText,
  after: PolicyText,
  maxSteps?: number,
  now?: number,
  carry?: CarryPlan,
): PolicyDiffResult {
  for (const { loaded } of [before, after]) {
    if (loaded.issues.length > 0) return { ok: false, issues: loaded.issues };
  }
  const parts = partChanges(before.document, after.document);
  const voids = voidedRules(before.loaded, after.loaded);
  const access = accessChanges(before, after, parts, maxSteps, now);
  const others = otherGains(before, after);
  const found = [...foundChanges(access), ...rawDecryptionGains(before, after)];
  const isCut = access.isCut || others.isCut;
  const search: AccessSearch = isCut ? { isCut, partialAccess: found } : { isCut, access: found };
  const movedKeys = movedKeyLines(before, after);
  const unanimous = unanimityWarnings(before.loaded, after.loaded);
  const { kept, afresh } = carry ?? planCarry(before.loaded, after.loaded);
  return {
    ok: true,
    diff: {
      gains: rankedGains(before, after, found, others.found),
      parts,
      ...search,
      ...(kept.length + afresh.length > 0 && { counts: { kept, afresh } }),
      ...(movedKeys.length > 0 && { movedKeys }),
      ...(unanimous.length > 0 && { unanimous }),
      otherGains: others.found,
      voids,
    },
  };
}

function rankedGains(
  before: PolicyText,
  after: PolicyText,
  access: readonly AccessChange[],
  otherItems: readonly string[],
): Gain[] {
  const change = { before: writtenPolicy(before), after: writtenPolicy(after) };
  const { gains } = rankChange(change, foundGains(before, after, access, otherItems));
  return gains.map(({ rank, text, ...source }) => {
    const item = 'kind' in source ? source.name : source.item;
    return item === undefined ? { rank, text } : { rank, text, item };
  });
}
