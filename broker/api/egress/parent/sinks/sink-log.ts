/** Defines the sinks' view of the audit log and finds where a sink resumes. */

import type { EntryMark } from '../../sink-protocol.ts';

export interface SinkLog {
  /** The number of durable entries. */
  readonly size: number;
  readonly prunedBefore: number;
  getEntry(leafIndex: number): Promise<Uint8Array | undefined>;
  /** Returns one or more consecutive entries, unparsed. */
  entryBytesFrom(leafIndex: number): Promise<readonly Uint8Array[]>;
  /** Newest first. */
  query(filter: {
    readonly kind: 'log';
    readonly operation: string;
    readonly limit: number;
  }): Promise<readonly { readonly entry: EntryMark }[]>;
}

const MAX_OPENINGS = 1_000;

export function markOf(entry: Uint8Array): EntryMark {
  return JSON.parse(new TextDecoder().decode(entry)) as EntryMark;
}

/**
 * Returns the leaf index at which to resume after `last`. If the log has a different entry at that index, or none, it
 * was restored from a backup. The sink then needs every entry since the restore, starting at the first `log.open` newer
 * than `last`. If that point is uncertain the result is 0, which may repeat entries but skips none.
 */
export async function resumeAfter(
  log: SinkLog,
  last: EntryMark,
): Promise<{ next: number; isForked: boolean }> {
  const plain = { next: last.leaf + 1, isForked: false };
  if (last.leaf < log.prunedBefore) return plain;
  const entry = await log.getEntry(last.leaf);
  if (entry !== undefined && markOf(entry).salt === last.salt) return plain;
  const openings = await log.query({ kind: 'log', operation: 'log.open', limit: MAX_OPENINGS });
  const younger = openings.filter((opening) => opening.entry.time >= last.time);
  const fork = younger.at(-1)?.entry.leaf ?? 0;
  return { next: fork <= last.leaf && younger.length < MAX_OPENINGS ? fork : 0, isForked: true };
}
