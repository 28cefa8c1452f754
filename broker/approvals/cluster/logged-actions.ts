/**
 * Compares the replicated rows with one broker's audit log. The log lacks other brokers' actions, so only the reverse
 * gap matters: an action in the log but not in the rows was lost, either before the cluster was created or with an
 * abandoned database.
 */

import type { ApprovalRow } from '../../state/tables/approval-rows.ts';
import { isReturned } from '../../state/tables/approval-uses.ts';
import { OPERATIONS } from '../audit/approval-entries.ts';
import { citedApproval } from '../audit/used-approval.ts';
import type { ApprovalLog } from '../state-check.ts';

/** This broker's audited actions on one approval. */
export interface LoggedActions {
  /** Numbers of the uses that ran or may have run. */
  readonly uses: number[];
  isEnded: boolean;
}

/** Collects the actions in the entries from `fromLeaf` onward, by approval id. */
export async function readLoggedActions(
  log: ApprovalLog,
  fromLeaf: number,
): Promise<ReadonlyMap<string, LoggedActions>> {
  const all = new Map<string, LoggedActions>();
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

/** True if this open row would allow a spent use again, or misses a rejection or withdrawal. */
export function isRowBehindLog(row: ApprovalRow, { uses, isEnded }: LoggedActions): boolean {
  return isEnded || uses.some((number) => number > row.taken || isReturned(row, number));
}
