/** The log as sinks read it, and where in it a sink goes on. */

import type { EntryMark } from '../../sink-protocol.ts';

export interface SinkLog {
  /** Durable entries. */
  readonly size: number;
  /** Leaf index of the first entry that retention has left. */
  readonly prunedBefore: number;
  getEntry(leafIndex: number): Promise<Uint8Array | undefined>;
  /** One or more consecutive entries, not parsed. */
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
 * The leaf index that follows what a queue took last. Where the log has another entry in that place, or none, it was put back to
 * an older copy, and the sink needs all that was written since: that begins with the first `log.open` that is younger than `last`.
 * In doubt the answer is 0, which repeats entries and skips none.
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
