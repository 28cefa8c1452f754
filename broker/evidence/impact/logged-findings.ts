/** Reads the detector's findings from the audit logs, which also works for a copy and has no limit on their number. */

import type { NamedLog } from '../../audit/query/multi-log.ts';
import { allEntries } from '../../audit/query/queries.ts';
import {
  ACKNOWLEDGE,
  acknowledgedIn,
  FINDING,
  type FindingDetail,
  type FindingRecord,
  FindingRecords,
  RECORD_ENTRIES,
} from '../../incident/findings/records.ts';

/** Its count, leaves and last time are those with which it was raised. */
export interface LoggedFinding extends FindingRecord {
  readonly source: NamedLog;
  readonly raisedAt: string;
}

export async function findingsAbout(
  logs: readonly NamedLog[],
  workloads: readonly string[],
): Promise<LoggedFinding[]> {
  const each = logs.map((source) => findingsIn(source, ({ workload }) => workloads.includes(workload)));
  return (await Promise.all(each)).flat();
}

/** Returns the findings that were acknowledged as misuse. */
export async function confirmedFindings(logs: readonly NamedLog[]): Promise<LoggedFinding[]> {
  const found: LoggedFinding[] = [];
  for (const source of logs) {
    const ids = new Set<string>();
    for await (const { entry } of allEntries(source.log, { kind: 'method', operation: ACKNOWLEDGE })) {
      if (entry.detail?.['misuse'] !== true) continue;
      for (const id of acknowledgedIn(entry)) ids.add(id);
    }
    if (ids.size > 0) found.push(...(await findingsIn(source, ({ id }) => ids.has(id))));
  }
  return found.filter(({ misuse }) => misuse);
}

async function findingsIn(
  source: NamedLog,
  isWanted: (finding: FindingDetail) => boolean,
): Promise<LoggedFinding[]> {
  const records = new FindingRecords([], () => undefined);
  const times = new Map<number, string>();
  for await (const { entry } of allEntries(source.log, RECORD_ENTRIES, { oldestFirst: true })) {
    if (entry.operation === FINDING.operation && !isWanted((entry.detail ?? {}) as FindingDetail)) continue;
    times.set(entry.leaf, entry.time);
    records.apply(entry);
  }
  return records.all().map((record) => {
    const raisedAt = times.get(record.leafIndex) ?? '';
    // A copy of a log is untrusted.
    const firstAt = Number.isNaN(Date.parse(record.firstAt)) ? raisedAt : record.firstAt;
    const leaves = [record.leaves].flat().filter(Number.isSafeInteger);
    return { ...record, firstAt, leaves, source, raisedAt };
  });
}
