/** Reads and merges the usage totals in the `pruned` file, which key lifecycle decisions still need. */

import type { VersionUse } from '../entry/version-use.ts';
import type { Pruned } from '../tlog/pruned.ts';

export interface PrunedSums {
  readonly uses: readonly VersionUse[];
  /** For each `KEY@VERSION`, the number of ciphertexts produced and the time of the last one (RFC 3339). */
  readonly ciphertexts: Readonly<Record<string, { readonly count: number; readonly lastAt: string }>>;
}

/** @param pruned must already be verified against its entry in the log */
export function sumsOf(pruned: Pruned | undefined): PrunedSums {
  return pruned === undefined ? { uses: [], ciphertexts: {} } : JSON.parse(pruned.sums);
}

/** Merges the totals of two non-overlapping ranges of entries. */
export function joinSums(earlier: PrunedSums, later: PrunedSums): PrunedSums {
  const ciphertexts = { ...earlier.ciphertexts };
  for (const [id, { count, lastAt }] of Object.entries(later.ciphertexts))
    ciphertexts[id] = { count: count + (ciphertexts[id]?.count ?? 0), lastAt };
  return { uses: [...earlier.uses, ...later.uses], ciphertexts };
}
