/** Gathers a report from the audit logs, and brings its findings up to date. */

import { type Gap, unreadGaps } from '../../audit/history/verdict.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { parseFindingId } from '../../incident/findings/finding-id.ts';
import type { OpenHistory } from '../query/open-log.ts';
import { type Finding, type Logs, unlessDenied } from './log-records.ts';

/** Gathers a report from the logs, and adds the detector's state and latest figures unless it reads a copy. */
export async function gatherReport<Report extends { findings: Finding[]; gaps: Gap[] }>(
  { history, brokers: [first], client }: OpenHistory,
  gather: (logs: Logs, client?: ControlClient) => Promise<Report>,
) {
  const report = await history.report((logs) => gather(logs, logs[0]?.client));
  const live = await client
    ?.audit('ListFindings', { includeAcknowledged: true })
    .catch(unlessDenied(report.gaps, 'Audit.ListFindings', "the detector's state and latest figures"));
  // In a cluster, `otherOrigins` also has the brokers whose log was read but whose findings were not.
  if (live && first?.address && (live.state === 'stalled' || live.otherOrigins.length > 0)) {
    report.gaps.push(...unreadGaps(live.problems));
  } else if (live?.state === 'stalled') report.gaps.push(...unreadGaps(live.problems.slice(0, 1)));
  const at = (leaf: number, origin = first?.origin): string => `${origin} ${leaf}`;
  const latest = new Map(
    live?.findings.map((one) => [at(one.leafIndex, parseFindingId(one.id).origin), one]),
  );
  for (const one of report.findings) {
    const found = latest.get(at(one.leaf, one.origin));
    if (found) Object.assign(one, { text: found.text, asRaised: false });
  }
  return { ...report, detector: live?.state ?? null };
}
