/** Extracts from a diff what the commands that change a policy print: who gains what. */

import { isIdOf, type Tenant } from '../tenant.ts';
import type { PolicyDiff } from './diff.ts';
import { type AccessChange, foundChanges } from './diff-access.ts';
import { accessLine, RAW_SIGNING_OPENS } from './format-diff.ts';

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
  const settled = accessGains(diff).filter((one) => one.opensRawSigning && settledKeys.includes(one.keys));
  const unreal = new Set(settled.map((one) => accessLine(one)));
  const lines = (diff.gains ?? []).map(({ text }) => text).filter((text) => !unreal.has(text));
  return { lines, isIncomplete: diff.isCut };
}

/** Names only the tenant's own items, for a tenant whose diff mentions the platform's workloads, keys or rules. */
export function anonymousGainsOf(diff: PolicyDiff, tenant: Tenant | undefined): PolicyGains {
  const ofItems = (diff.gains ?? []).flatMap(({ item, text }) => {
    if (item === undefined) return [];
    return tenant !== undefined && isIdOf(tenant, item) ? text : 'a rule of the platform may allow more';
  });
  const ofWorkloads = accessGains(diff).map(({ operation, opensRawSigning }) => {
    const why = opensRawSigning ? RAW_SIGNING_OPENS : '';
    return `a workload gains ${operation} with a key of this tenant${why}`;
  });
  return { lines: [...new Set([...ofItems, ...ofWorkloads])], isIncomplete: diff.isCut };
}

function accessGains(diff: PolicyDiff): AccessChange[] {
  return foundChanges(diff).filter(({ change }) => change === 'gains');
}
