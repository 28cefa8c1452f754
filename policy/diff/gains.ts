/** Extracts from a diff what the commands that change a policy print: who gains what. */

import type { PolicyDiff } from './diff.ts';
import { type AccessChange, foundChanges } from './diff-access.ts';
import { mergedLines, otherGainLine, RAW_SIGNING_OPENS } from './format-diff.ts';

export interface PolicyGains {
  readonly lines: readonly string[];
  /** True if the change may also have gains that `lines` does not list. */
  readonly isIncomplete: boolean;
}

export type GainsByReader = Readonly<Record<'operator' | 'tenant', PolicyGains>>;

export const NO_GAINS: PolicyGains = { lines: [], isIncomplete: false };
export const UNKNOWN_GAINS: PolicyGains = { lines: [], isIncomplete: true };

/** @param settledKeys keys whose raw signing no typed rule changes: they were created for it, or have made a typed signature */
export function gainsOf(diff: PolicyDiff, settledKeys: readonly string[] = []): PolicyGains {
  const others = (diff.otherGains ?? []).map(otherGainLine);
  const access = accessGains(diff).filter((one) => !one.opensRawSigning || !settledKeys.includes(one.keys));
  return { lines: [...others, ...mergedLines(access)], isIncomplete: diff.isCut };
}

/** Names no workload, key or rule, for a tenant whose diff mentions the platform's. */
export function anonymousGainsOf(diff: PolicyDiff): PolicyGains {
  const lines = accessGains(diff).map(({ operation, opensRawSigning }) => {
    const why = opensRawSigning ? RAW_SIGNING_OPENS : '';
    return `a workload gains ${operation} with a key of this tenant${why}`;
  });
  if (diff.otherGains?.length) lines.push(otherGainLine("this tenant's file"));
  return { lines: [...new Set(lines)], isIncomplete: diff.isCut };
}

function accessGains(diff: PolicyDiff): AccessChange[] {
  return foundChanges(diff).filter(({ change }) => change === 'gains');
}
