/**
 * The shared rows against the log of one broker. That log lacks what the others did, which says nothing. What it has and the rows
 * have not was lost: before the cluster was founded, or with a database that was gone on without.
 */

import type { ApprovalRow } from '../../state/tables/approval-rows.ts';
import { isReturned } from '../../state/tables/approval-uses.ts';
import { OPERATIONS } from '../audit/approval-entries.ts';
import { citedApproval } from '../audit/used-approval.ts';
import type { ApprovalLog } from '../state-against-log.ts';

/** What this broker has done under an approval. */
export interface Deeds {
  /** Numbers of uses that ran, or may have. */
  readonly uses: number[];
  isEnded: boolean;
}

/** By the id of the approval, of the entries from `fromLeaf` on. */
export async function deedsIn(log: ApprovalLog, fromLeaf: number): Promise<ReadonlyMap<string, Deeds>> {
  const all = new Map<string, Deeds>();
  const of = (id: string) => all.getOrInsertComputed(id, () => ({ uses: [], isEnded: false }));
  const { size } = log;
  if (fromLeaf >= size) return all;
  for await (const { leafIndex, entry } of log.read(fromLeaf)) {
    if (leafIndex >= size) break;
    const cited = citedApproval(entry);
    if (cited !== undefined && entry.performed !== 'no') of(cited.id).uses.push(cited.use ?? 1);
    const ends = entry.operation === OPERATIONS.reject || entry.operation === OPERATIONS.withdraw;
    if (ends && entry.kind === 'approval' && entry.decision === 'allow')
      of(String(entry.detail?.['approval'])).isEnded = true;
  }
  return all;
}

/** Whether this row, which is open, would give again what was used or ended. */
export function isBehind(row: ApprovalRow, { uses, isEnded }: Deeds): boolean {
  return isEnded || uses.some((number) => number > row.taken || isReturned(row, number));
}
