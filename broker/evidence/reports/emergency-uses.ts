/** Finds the key uses that ran under an emergency rule. */

import { citedApproval } from '../../approvals/audit/used-approval.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { allEntries, countAll, firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { USED } from '../../incident/impact/log-snapshot.ts';
import type { Citation } from '../../incident/impact/report.ts';
import { isEmergencyUse } from '../query/emergency.ts';
import { byTime, citationOf, type Logs } from './log-records.ts';

/** The uses in one log that agree in all of these fields. It cites the first. */
export interface EmergencyUse extends Citation {
  /** Empty if the rule has no quorum. */
  readonly approval: string;
  readonly rule: string;
  readonly workload: string;
  readonly operation: string;
  readonly key: string;
  /** The caller's own claims. Empty if it gave none. */
  readonly reason: string;
  readonly ticket: string;
  count: number;
}

/** A use without an approval has a reason. The entry of a cached retry has one too, but no flag, and is not `performed`. */
const MAY_BE_EMERGENCY: Filter = {
  anyOf: [{ not: { approval: '' } }, { performed: ['yes', 'unknown'], not: { contextReason: '' } }],
};

/** Oldest first. */
export async function emergencyUsesOf(
  logs: Logs,
  among: Pick<Filter, 'since' | 'until' | 'anyOf'>,
): Promise<EmergencyUse[]> {
  const used: Filter = { allOf: [USED, MAY_BE_EMERGENCY], ...among };
  const found = new Map<string, EmergencyUse>();
  for (const { origin, log } of logs) {
    const rules = await emergencyRules(log, used);
    if (rules.length === 0) continue;
    for await (const { entry } of allEntries(log, { ...used, rule: rules }, { oldestFirst: true })) {
      if (!isEmergencyUse(entry)) continue;
      const { subject: workload, operation, rule = '', key = '' } = entry;
      const { reason = '', ticket = '' } = entry.callerContext ?? {};
      const approval = citedApproval(entry)?.id ?? '';
      const use = { approval, rule, workload, operation, key, reason, ticket };
      const citation = citationOf({ ...entry, ...(logs.length > 1 && { origin }) });
      const first = { ...citation, ...use, count: 0 };
      found.getOrInsert(JSON.stringify([origin, use]), first).count++;
    }
  }
  return [...found.values()].sort(byTime);
}

/** The index lacks the emergency flag, and a rule can have millions of uses, so one use stands for each rule of each policy. */
async function emergencyRules(log: LogQueries, used: Filter): Promise<string[]> {
  const rules = new Set<string>();
  for (const { values, lastLeaf } of (await countAll(log, used, ['rule', 'policy'])).groups) {
    const [rule = ''] = values;
    const { entries } = await firstEntries(log, {}, { from: lastLeaf, before: lastLeaf + 1 });
    if (entries.some(({ entry }) => isEmergencyUse(entry))) rules.add(rule);
  }
  return [...rules];
}
