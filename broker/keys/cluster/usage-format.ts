/** Defines how one broker's use of a key version is summed up: in its answers to peers, and in its final log's record. */

import { z } from 'zod';
import { operationsReturning } from '../../../policy/operations.ts';
import type { VersionUse } from '../../audit/entry/version-use.ts';

/** Limit per response. */
export const MAX_WORKLOADS = 20;

export const USE_SUMS = z.array(
  z.object({
    version: z.number(),
    operation: z.string(),
    uses: z.number(),
    unexpiring: z.number(),
    expiresAt: z.number(),
    pinnedAt: z.string(),
  }),
);

const DIGESTS = z.string().regex(/^[0-9a-f]{1,64}$/);
export const OUTSTANDING_PART = z.object({
  byWorkload: z.array(z.object({ workload: z.string(), ciphertexts: z.number(), lastAt: z.string() })),
  digests: DIGESTS,
  moved: z.number(),
  movedDigests: DIGESTS,
  shared: z.object({ count: z.number(), lastAt: z.string() }).optional(),
});

/** The operations that read what a secret version has produced. A rewrap is no read. */
export const READ_OPERATIONS: readonly string[] = [...operationsReturning('plaintext'), 'verify-mac'];

/** A part of the history that may hide reads up to `until`, or else up to now. */
export const READ_GAP = z.object({
  id: z.string(),
  reason: z.string(),
  until: z.string().optional(),
  isPruned: z.boolean().optional(),
});
export type ReadGap = z.infer<typeof READ_GAP>;

const FINAL_TOTALS = z.object({ uses: USE_SUMS, outstanding: OUTSTANDING_PART, exposed: z.number() });
export type FinalTotals = z.infer<typeof FINAL_TOTALS>;

/** @throws if the text is not such JSON */
export function parseFinalTotals(text: string): FinalTotals {
  return FINAL_TOTALS.parse(JSON.parse(text));
}

/** Returns one total per version and operation. */
export function summed(all: readonly VersionUse[]): z.infer<typeof USE_SUMS> {
  const sums = new Map<string, z.infer<typeof USE_SUMS>[number]>();
  for (const { version, operation, uses, unexpiring, expiresAt, pinnedAt } of all) {
    const empty = { version, operation, uses: 0, unexpiring: 0, expiresAt: 0, pinnedAt: '' };
    const sum = sums.getOrInsert(`${version} ${operation}`, empty);
    sum.uses += uses;
    sum.unexpiring += unexpiring;
    sum.expiresAt = Math.max(sum.expiresAt, expiresAt);
    if (pinnedAt > sum.pinnedAt) sum.pinnedAt = pinnedAt;
  }
  return [...sums.values()];
}
