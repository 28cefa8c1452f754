/** Turns two policies into sentences that say who gains which power, most dangerous first. Every view of a change uses it. */

import type { WrittenPolicy } from '../schema/schema.ts';
import { type FactDifference, factDifferences, policyFacts } from './access-facts.ts';
import { consequencesIn, type WrittenChange } from './fact-gains.ts';
import { sentenceOf } from './fact-sentences.ts';
import { byRank, type Gain } from './gain-ranks.ts';

/** A gain that only a search of both whole policies finds. An audit entry keeps it, so that no report searches again. */
export interface FoundGain extends Gain {
  /** The patterns of the workloads that gain, which match them all. */
  readonly workloads?: readonly string[];
  /** The rules that allow those workloads more. */
  readonly rules?: readonly string[];
}

export type RankedDifference = FactDifference & Gain;

interface RankedChange {
  /** In the order of the new policy, and then the removals. Those by which nobody gains have the rank `other`. */
  readonly differences: readonly RankedDifference[];
  /** The differences by which somebody gains and the found gains, most dangerous first. */
  readonly gains: readonly (RankedDifference | FoundGain)[];
}

/**
 * @param change valid policies. They may lack the `keys` and `rules` that are the same in both, except the rules with a
 * quorum if `approvers` or `groups` differ.
 * @param differences may also have those outside the policy, such as a new administrator
 */
export function rankChange(
  change: WrittenChange,
  found: readonly FoundGain[],
  differences: readonly FactDifference[] = policyDifferences(change),
): RankedChange {
  const consequenceOf = consequencesIn(change, new Set(found.flatMap(({ rules = [] }) => rules)));
  const ranked = differences.map((difference): RankedDifference => {
    const { rank, clause } = consequenceOf(difference) ?? { rank: 'other', clause: '' };
    return { ...difference, rank, text: sentenceOf(difference) + clause };
  });
  const gaining = ranked.filter(({ rank }) => rank !== 'other');
  return { differences: ranked, gains: [...gaining, ...found].sort(byRank) };
}

export function policyDifferences({ before, after }: WrittenChange): FactDifference[] {
  return factDifferences(
    policyFacts(withoutShared(before, after)),
    policyFacts(withoutShared(after, before)),
  );
}

/** Normalising thousands of equal items would take longer than the rest of a diff. */
function withoutShared(policy: WrittenPolicy, other: WrittenPolicy): WrittenPolicy {
  const onlyIn = <Item>(items: readonly Item[] = [], others: readonly Item[] = []): Item[] => {
    const shared = new Set(others.map((item) => JSON.stringify(item)));
    return items.filter((item) => !shared.has(JSON.stringify(item)));
  };
  return { ...policy, rules: onlyIn(policy.rules, other.rules), keys: onlyIn(policy.keys, other.keys) };
}
