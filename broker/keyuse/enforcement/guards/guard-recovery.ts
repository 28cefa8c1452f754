/** Restores guard history from the audit log, so that lost or rolled-back state cannot let a value be signed twice. */

import type { GuardStore, LoggedGuards } from '../../../state/tables/guard-rows.ts';

/** Guard values from a snapshot, or from an entry with `performed: yes` or `unknown`. */
export interface GuardedEntry extends LoggedGuards {
  readonly leafIndex: number;
  /** RFC 3339. */
  readonly time: string;
}

export interface GuardLog {
  /** The number of durable entries. */
  readonly size: number;
  /** Yields entries in order. It may skip those without guards. */
  read(fromLeaf: number): AsyncIterable<GuardedEntry>;
}

export interface GuardRecovery {
  readonly fromLeaf: number;
  /** The number of values that were restored from the audit log. */
  readonly missing: number;
  readonly firstMissing: { readonly leafIndex: number; readonly time: string } | undefined;
  /** True if the state database has seen more entries than the audit log has. */
  readonly isAheadOfLog: boolean;
}

const MAX_BATCH = 1000;

/**
 * Adds the values that the state lacks from the entries since the last check. Call it at startup, before any
 * reservation. @throws if the audit log cannot be read; guarded keys must then not be used
 */
export async function recoverGuards(histories: GuardStore, log: GuardLog): Promise<GuardRecovery> {
  const target = log.size;
  const progress = await histories.progress();
  const isAheadOfLog = progress > target;
  const fromLeaf = isAheadOfLog ? 0 : progress;
  let missing = 0;
  let firstMissing: GuardRecovery['firstMissing'];
  let batch: GuardedEntry[] = [];
  const absorb = async (upTo: number): Promise<void> => {
    const added = await histories.absorb(batch, upTo);
    for (const [i, { leafIndex, time }] of batch.entries()) {
      missing += added[i]!;
      if (added[i]! > 0) firstMissing ??= { leafIndex, time };
    }
    batch = [];
  };
  for await (const entry of log.read(fromLeaf)) {
    if (entry.leafIndex < fromLeaf || entry.leafIndex >= target) continue;
    batch.push(entry);
    if (batch.length >= MAX_BATCH) await absorb(entry.leafIndex + 1);
  }
  await absorb(target);
  return { fromLeaf, missing, firstMissing, isAheadOfLog };
}
