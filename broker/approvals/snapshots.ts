/**
 * Writes and reads `approvals.snapshot` audit entries, which record each open approval's use counts. Startup reads the
 * audit log from the last snapshot instead of from the oldest open approval. Snapshots are built from memory, because
 * the rows could have been tampered with.
 */

import { hash } from 'node:crypto';
import { canonicalize } from '../audit/entry/canonical.ts';
import type { EntryDraft } from '../audit/entry/entry.ts';
import { BOUNDS } from '../audit/entry/entry-format.ts';
import type { ApprovalRow, ApprovalVoteRow } from '../state/tables/approval-rows.ts';
import { numbersIn } from '../state/tables/approval-uses.ts';
import type { OpenApproval } from './open-approvals.ts';
import { MAX_MANIFEST_FILES } from './request/manifest.ts';
import { factsDigest } from './request/opening-facts.ts';

const SNAPSHOT = { kind: 'log', operation: 'approvals.snapshot' } as const;
/** Keeps one approval within one entry. Free use numbers beyond this limit count as spent after a restart. */
const MAX_FREE = MAX_MANIFEST_FILES;
/** Bytes reserved for the members of `detail` other than `approvals`. */
const FRAME_BYTES = 128;

/** The state of one open approval when the audit log had `size` entries. */
export type ApprovalSnapshot = {
  readonly digest: string;
  /** The highest reserved use number, the free numbers up to it, and the count of spent uses. */
  readonly taken: number;
  readonly free: readonly number[];
  readonly gone: number;
  /** Leaf indexes of the votes whose loss has been audited. */
  readonly lost: readonly number[];
};

/** `parts` is the number of entries that the snapshot spans. */
type Detail = {
  readonly size: number;
  readonly parts: number;
  readonly approvals: readonly ApprovalSnapshot[];
};

export interface SnapshotLog {
  /** Returns entries newest first. It may use an index: a missed snapshot only makes startup read more entries. */
  query(
    filter: typeof SNAPSHOT & { readonly limit: number },
  ): Promise<readonly { readonly entry: EntryDraft }[]>;
}

/** @param size the number of durable entries, read in the same turn of the event loop */
export function snapshotDrafts(
  all: readonly OpenApproval[],
  lostVotes: ReadonlySet<number>,
  size: number,
): readonly EntryDraft[] {
  const parts: ApprovalSnapshot[][] = [];
  let room = 0;
  for (const { row, votes, count, returned, drawn } of all) {
    const free = [...new Set([...returned, ...drawn])].slice(0, MAX_FREE);
    const cast = votes.map(({ leafIndex, signature }) => ({
      leaf: leafIndex,
      signature: canonicalize(signature),
    }));
    const one = {
      digest: digestOf(row, cast, size),
      taken: count.taken,
      free,
      gone: count.used + numbersIn(count.returned).length - free.length,
      lost: cast.map(({ leaf }) => leaf).filter((leaf) => lostVotes.has(leaf)),
    };
    const bytes = JSON.stringify(one).length + 1;
    if (bytes > room) {
      parts.push([]);
      room = BOUNDS.detail - FRAME_BYTES;
    }
    parts.at(-1)!.push(one);
    room -= bytes;
  }
  return parts.map((approvals) => ({
    ...SNAPSHOT,
    subject: 'lastmile',
    decision: 'allow',
    performed: 'yes',
    detail: { size, parts: parts.length, approvals } satisfies Detail,
  }));
}

/** Reads the newest snapshot. Returns its data, by approval id, for the rows whose request and votes still match it. */
export async function readSnapshot(
  log: SnapshotLog,
  rows: readonly ApprovalRow[],
  votes: readonly ApprovalVoteRow[],
): Promise<{ readonly size: number; readonly approvals: ReadonlyMap<string, ApprovalSnapshot> }> {
  const newest = async (limit: number) =>
    (await log.query({ ...SNAPSHOT, limit })).map(({ entry }) => entry.detail as Partial<Detail>);
  const last = rows.length === 0 ? [] : await newest(1);
  const { size = 0, parts = 1 } = last[0] ?? {};
  const all = (parts > 1 ? await newest(parts) : last).flatMap(
    (part) => (part.size === size && part.approvals) || [],
  );
  const byDigest = new Map(all.map((one) => [one.digest, one]));
  const votesOf = Map.groupBy(votes, ({ approval }) => approval);
  const approvals = new Map<string, ApprovalSnapshot>();
  for (const row of rows) {
    const found = byDigest.get(digestOf(row, votesOf.get(row.id) ?? [], size));
    if (found !== undefined) approvals.set(row.id, found);
  }
  return { size, approvals };
}

/** Hashes everything that startup would otherwise compare with the first `size` entries, except for the uses. */
function digestOf(
  { id, act, openedLeaf, facts }: OpenApproval['row'],
  votes: readonly Pick<ApprovalVoteRow, 'leaf' | 'signature'>[],
  size: number,
): string {
  const cast = votes.flatMap(({ leaf, signature }) =>
    leaf !== null && leaf < size ? `${leaf} ${signature}` : [],
  );
  const digest = factsDigest(facts) ?? '';
  return hash('sha256', JSON.stringify([id, act, openedLeaf, cast.sort()]) + digest, 'base64url');
}
