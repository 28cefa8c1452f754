/**
 * Encodes a destruction's overrides and its refused decryption as items of `DestructionRow.done`. Older releases share
 * that table in a cluster and after a rollback, and they ignore items that they do not know.
 */

import { z } from 'zod';
import type { DestructionRow } from './destruction-rows.ts';

export const REFUSED_DECRYPTION = z.object({
  workload: z.string(),
  at: z.string(),
  /** The version's `stateSince`, which tells this waiting period from a cancelled one. */
  scheduledAt: z.string(),
});
export type RefusedDecryption = z.infer<typeof REFUSED_DECRYPTION>;

export interface Overrides {
  /** The IDs of the gaps whose ciphertexts the requester agreed to lose. A former member's is its origin. */
  readonly without: readonly string[];
  /** True if refused decryptions do not hold the destruction. */
  readonly despiteReads: boolean;
}

const WITHOUT = 'without ';
const DESPITE_READS = 'despite reads';
const REFUSED = 'refused ';

export function overrideMarks({ without, despiteReads }: Overrides): string[] {
  const marks = without.map((id) => `${WITHOUT}${id}`);
  return despiteReads ? [...marks, DESPITE_READS] : marks;
}

export function overridesOf(row: DestructionRow): Overrides {
  return { without: valuesOf(row, WITHOUT), despiteReads: row.done.includes(DESPITE_READS) };
}

export function refusalMark(refused: RefusedDecryption): string {
  return `${REFUSED}${JSON.stringify(refused)}`;
}

/** Ignores the mark of an earlier waiting period, which a slow broker may have added. */
export function refusalOf(row: DestructionRow, scheduledAt: string): RefusedDecryption | undefined {
  const refusals = valuesOf(row, REFUSED).map((text) => REFUSED_DECRYPTION.parse(JSON.parse(text)));
  return refusals.find((refused) => refused.scheduledAt === scheduledAt);
}

function valuesOf({ done }: DestructionRow, prefix: string): string[] {
  return done.filter((item) => item.startsWith(prefix)).map((item) => item.slice(prefix.length));
}
