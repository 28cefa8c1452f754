/**
 * Entries that were acknowledged and not yet published when a log halted. Their segment may be gone with its directory, so they
 * are saved elsewhere, as one segment, and the next start puts them back or refuses the log.
 */

import type { DurableBatch } from './batch.ts';
import { encodeBatch } from './segment.ts';

/** In the broker's state directory. */
export const RESCUED = 'audit-rescued';

/** @param firstLeaf of the first batch; without batches it still says how long the log has to be */
export function rescuedSegment(firstLeaf: number, batches: readonly DurableBatch[]): Uint8Array {
  const entries = batches.reduce((sum, batch) => sum + batch.entries, 0);
  return encodeBatch(
    firstLeaf,
    entries,
    batches.map(({ body }) => body),
  );
}
