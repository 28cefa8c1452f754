/** Sums a token's reconciliation records for one key's dossier. */

import { allEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { RECORD_OPERATION } from '../../../audit/tlog/reconciled/record.ts';
import { type Detail, listOf } from '../log-records.ts';

type Calls = Record<'entries' | 'own' | 'token', number>;

export const isVersionOf = (key: string, id: unknown): boolean => String(id).replace(/#\d+$/, '') === key;

/** `uncounted` records lack a usable count from the token, or follow a period that was not compared. */
export async function sumRecords(log: LogQueries, key: string, serial: string, from: number) {
  const calls: Calls = { entries: 0, own: 0, token: 0 };
  const sum = { serial, records: 0, uncounted: 0, calls };
  let [countedSince, countedUntil, lastLeaf]: [string?, string?, number?] = [];
  let record: number | undefined;
  let previousSince: string | undefined;
  const filter = { kind: 'token', operation: RECORD_OPERATION, token: serial };
  for await (const { entry } of allEntries(log, filter, { from, oldestFirst: true })) {
    const { part = 1, since, until, problem, keys }: Detail = entry.detail ?? {};
    addCalls(calls, key, keys);
    // `part` numbers the adjacent entries of all tokens, so a token's first part is not always 1.
    if (record === entry.leaf - part) continue;
    record = entry.leaf - part;
    sum.records++;
    // Counting starts again, without a problem, when the token's source changes.
    const hasRestarted = previousSince !== undefined && since !== previousSince;
    if (until === undefined || problem !== undefined || hasRestarted) sum.uncounted++;
    previousSince = since;
    [countedSince, countedUntil, lastLeaf] = [countedSince ?? since, until ?? countedUntil, entry.leaf];
  }
  return { ...sum, countedSince, countedUntil, lastLeaf };
}

function addCalls(calls: Calls, key: string, rows: unknown): void {
  for (const row of listOf(rows) as Partial<Calls & { key: string }>[]) {
    if (!isVersionOf(key, row.key)) continue;
    for (const name of ['entries', 'own', 'token'] as const) calls[name] += row[name] ?? 0;
  }
}
