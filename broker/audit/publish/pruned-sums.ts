/** The totals in the file `pruned`: what decisions about keys still need to know of entries that are gone. */

import type { VersionUse } from '../entry/version-use.ts';
import type { Pruned } from '../tlog/pruned.ts';

export interface PrunedSums {
  readonly uses: readonly VersionUse[];
  /** By `KEY@VERSION`: how many ciphertexts it made, and when the last one (RFC 3339). */
  readonly ciphertexts: Readonly<Record<string, { readonly count: number; readonly lastAt: string }>>;
}

/** @param pruned known to be on record */
export function sumsOf(pruned: Pruned | undefined): PrunedSums {
  return pruned === undefined ? { uses: [], ciphertexts: {} } : JSON.parse(pruned.sums);
}

/** The totals of two stretches of entries that do not overlap. */
export function joinSums(earlier: PrunedSums, later: PrunedSums): PrunedSums {
  const ciphertexts = { ...earlier.ciphertexts };
  for (const [id, { count, lastAt }] of Object.entries(later.ciphertexts))
    ciphertexts[id] = { count: count + (ciphertexts[id]?.count ?? 0), lastAt };
  return { uses: [...earlier.uses, ...later.uses], ciphertexts };
}
