/** Finds the terms of a policy that release 0.4.0 cannot load. */

import type { LoadedPolicy } from './load.ts';

const RECENT_TERMS = ['quorum.all', 'limits.zone', 'named limits', 'Admin.ListBudgets', 'claim-key'] as const;
export type RecentTerm = (typeof RECENT_TERMS)[number];

const IS_USED: Readonly<Record<RecentTerm, (policy: LoadedPolicy) => boolean>> = {
  'quorum.all': ({ governance, lifecycle, rules }) =>
    governance?.all !== undefined ||
    lifecycle.some(({ quorum }) => quorum.all !== undefined) ||
    rules.some(({ dynamic }) => dynamic?.quorum?.all !== undefined),
  'limits.zone': ({ rules }) =>
    rules.some(({ dynamic }) => dynamic?.limits.some(({ calendar }) => calendar !== undefined)),
  'named limits': ({ limitUsers }) => limitUsers.size > 0,
  'Admin.ListBudgets': ({ roles }) =>
    roles.some(({ methods, tenant }) => tenant === undefined && methods.includes('Admin.ListBudgets')),
  'claim-key': ({ rules }) => rules.some(({ operations }) => operations.includes('claim-key')),
};

/** Returns the recent terms that `next` uses and `active` does not. */
export function introducedTerms(active: LoadedPolicy, next: LoadedPolicy): RecentTerm[] {
  return RECENT_TERMS.filter((term) => IS_USED[term](next) && !IS_USED[term](active));
}
