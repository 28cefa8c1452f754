/** Holds what guards have seen against the log: a state that was lost, or put back from an old copy, would sign twice. */

import type { GuardStore, LoggedGuards } from '../../../state/tables/guard-rows.ts';

/** Of an entry whose operation ran or may have run (`performed: yes` or `unknown`), or of a snapshot. */
export interface GuardedEntry extends LoggedGuards {
  readonly leafIndex: number;
  /** RFC 3339. */
  readonly time: string;
}

/** The log, as far as guards are concerned. */
export interface GuardLog {
  /** Durable entries. */
  readonly size: number;
  /** Entries in their order; those without guards may be left out. */
  read(fromLeaf: number): AsyncIterable<GuardedEntry>;
}

export interface GuardCheck {
  readonly fromLeaf: number;
  /** Values that the log has and the state had not. They are there now. */
  readonly missing: number;
  /** The first entry that had one. */
  readonly firstMissing: { readonly leafIndex: number; readonly time: string } | undefined;
  /** The state has seen more entries than the log has. */
  readonly isAheadOfLog: boolean;
}

const LONGEST_BATCH = 1000;

/**
 * Compares the state with what the log has since the last time, and adds what is missing. To be called at start, before
 * anything is reserved.
 *
 * @throws what reading the log throws; guarded keys must not be used then
 */
export async function checkGuards(histories: GuardStore, log: GuardLog): Promise<GuardCheck> {
  const target = log.size;
  const progress = await histories.progress();
  const isAheadOfLog = progress > target;
  const fromLeaf = isAheadOfLog ? 0 : progress;
  let missing = 0;
  let firstMissing: GuardCheck['firstMissing'];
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
    if (batch.length >= LONGEST_BATCH) await absorb(entry.leafIndex + 1);
  }
  await absorb(target);
  return { fromLeaf, missing, firstMissing, isAheadOfLog };
}
