/** Summarizes a period of the audit log, and the equally long period before it. */

import { describedGap, gapText } from '../../../audit/history/gap-advice.ts';
import { History } from '../../../audit/history/history.ts';
import { claimOf, type Gap, messagesOf, verdictOf } from '../../../audit/history/verdict.ts';
import { UNSERVED_REASONS } from '../../../audit/query/denials.ts';
import { firstEntries } from '../../../audit/query/queries.ts';
import { REJECTED, withoutRejections } from '../../../audit/query/rejections.ts';
import { concat } from '../../../common/advice.ts';
import { USED } from '../../../incident/impact/log-snapshot.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { activity, type ClosedPeriod } from '../../document/activity.ts';
import type { Timeline } from '../../document/document.ts';
import { formatTime } from '../../document/format.ts';
import { gapAdvice } from '../../query/gap-remedies.ts';
import {
  accessChangesIn,
  cutGaps,
  describeAccess,
  findAccessChanges,
} from '../access-history/access-changes.ts';
import type { FoundChange } from '../access-history/description.ts';
import { emergencyUsesOf } from '../emergency-uses.ts';
import { byTime, type Change, changesOf, countsOf, findingsOf, type Logs } from '../log-records.ts';
import type { overdueRotations } from '../overdue-rotations.ts';
import type { ReadPolicy } from '../stored-policy.ts';
import { keyLifeIn } from './key-life.ts';
import { headlineOf } from './periodic-headline.ts';
import { unapprovedUsesOf, unreadPolicyGaps } from './unapproved-uses.ts';

/** Refusals that a legitimate caller meets, or that are the broker's fault. Every other reason counts as misuse. */
const ROUTINE: readonly string[] = [
  ...UNSERVED_REASONS,
  ...(['CONFLICT', 'REQUEST_INVALID', 'OPERATION_UNSUPPORTED'] satisfies Reason[]),
  ...(['SVID_EXPIRED', 'SVID_NOT_YET_VALID', 'CREDENTIAL_EXPIRED', 'CREDENTIAL_INVALID'] satisfies Reason[]),
  ...(['EVIDENCE_EXPIRED', 'EVIDENCE_CHALLENGE_INVALID', 'EVIDENCE_UNVERIFIABLE'] satisfies Reason[]),
  'PROOF_EXPIRED' satisfies Reason,
  // Reasons for refusing a connection.
  ...['expired', 'not-yet-valid', 'broker-not-believed', 'handshake-timeout', 'too-many-connections'],
];
/** Other denials, such as a finding, are not requests. A key use that waits or fails has `decision: allow`. */
const REFUSED = {
  kind: ['key-use', 'attestation', 'method', 'approval'],
  anyOf: [{ decision: 'deny' }, { kind: 'key-use', reason: ROUTINE }, { kind: 'key-use', ...REJECTED }],
  not: { reason: '' },
};
const OWN_CALLS = ['Admin.ListRotations', 'Admin.ListKeyVersions', 'Admin.GetKey', 'Admin.ListTokens'];

export type PeriodicReport = Awaited<ReturnType<typeof gatherPeriod>> & {
  /** The anomaly detector's state, as in Audit.ListFindings. Null if it could not be read. */
  readonly detector: string | null;
  readonly overdueRotations: Awaited<ReturnType<typeof overdueRotations>>;
};

const sum = (rows: readonly { count: number }[]): number => rows.reduce((all, { count }) => all + count, 0);

/** What the report lacks. It concludes nothing from an accepted gap, so that is only a note. */
interface Omissions {
  readonly gaps: Gap[];
  readonly acceptedGaps: string[];
  readonly gapAdvice: string[];
}

/** @param rows the number of results that the report shows despite the gaps; 0 is a negative conclusion */
export function addGaps(
  report: Omissions,
  found: readonly Gap[],
  rows: number,
  advise: typeof gapAdvice = gapAdvice,
): void {
  const { blocking, noted } = verdictOf(found, claimOf(rows));
  const add = (list: string[], texts: readonly string[]) =>
    list.push(...new Set(texts).difference(new Set(list)));
  report.gaps.push(...blocking.map(describedGap));
  add(report.acceptedGaps, noted.map(gapText).map(String));
  add(report.gapAdvice, advise(blocking));
}

/** Without `read`, the changes of policies are only as complete as their audit entries, and no quorum is known. */
export async function gatherPeriod(
  logs: Logs,
  period: ClosedPeriod,
  now: number = Date.now(),
  read: ReadPolicy = async () => undefined,
) {
  const since = new Date(Math.max(0, 2 * Date.parse(period.since) - Date.parse(period.until))).toISOString();
  const earlier = { since, until: period.since };
  const logged = (await changesOf(logs, { since })).sort(byTime);
  const changes = logged.filter(({ outcome }) => outcome === 'done');
  const ofAccess = await findAccessChanges(logs, since, changes);
  const current = await summarize(logs, period, changes, ofAccess);
  const before = await summarize(logs, earlier, changes, ofAccess);
  const edges = async (oldestFirst: boolean) => {
    const pages = await Promise.all(logs.map(({ log }) => firstEntries(log, {}, { oldestFirst, limit: 1 })));
    return pages.flatMap(({ entries }) => entries.map(({ entry }) => entry.time)).sort();
  };
  const [[begins], ends] = [await edges(true), (await edges(false)).at(-1)];
  const late = begins
    ? `the log begins on ${formatTime(begins)}`
    : 'the log has no entries that you can read';
  const startsAfter = (time: string): string[] => (begins === undefined || begins > time ? [late] : []);
  const notes = startsAfter(period.since).map((text) => `The figures cover less than the period: ${text}.`);
  // A broker logs every query, so only a copy can end early.
  if (ends && ends < period.until)
    notes.push(`The last entry that you can read is from ${formatTime(ends)}.`);
  const own = sum(current.refused.filter(({ operation }) => OWN_CALLS.includes(operation)));
  if (own > 0)
    notes.push(
      `Refused requests include ${own} for ${OWN_CALLS.join(', ')}, which reports and the console also call.`,
    );
  const emergencyUses = await emergencyUsesOf(logs, period);
  const unapproved = await unapprovedUsesOf(logs, period, read);
  const keyLife = await keyLifeIn(logs, logged, period);
  const events = { emergencyUses, ...unapproved, ...keyLife };
  const { headline, containment, news } = await headlineOf(logs, period, events, now);
  const omissions: Omissions = { gaps: [], acceptedGaps: [], gapAdvice: [] };
  const history = new History(logs);
  addGaps(omissions, await history.gaps({ about: 'report', ...period }), current.totals.uses);
  const accessChanges = await describeAccess(logs, current.accessChanges, read);
  omissions.gaps.push(...cutGaps(accessChanges), ...unreadPolicyGaps(unapproved));
  // A gap of both periods, such as a scope, still allows a comparison of the visible parts.
  const earlierGaps = await history.gaps({ about: 'comparison', ...earlier });
  const missing = [...startsAfter(since), ...messagesOf(earlierGaps)];
  const previous = { ...earlier, totals: missing.length > 0 ? null : before.totals, gaps: missing };
  const isUnproven = headline.tone === 'good' && omissions.gaps.length + omissions.acceptedGaps.length > 0;
  const caveat = omissions.gaps.length > 0 ? 'The report is incomplete.' : 'The period has an accepted gap.';
  const unproven = { tone: 'warning', text: concat([caveat, headline.text], ' ') } as const;
  return {
    headline: isUnproven ? unproven : headline,
    containment,
    news,
    ...current,
    accessChanges,
    ...events,
    generatedAt: new Date(now).toISOString(),
    ...omissions,
    notes,
    previous,
  };
}

async function summarize(
  logs: Logs,
  period: ClosedPeriod,
  changes: readonly Change[],
  ofAccess: readonly FoundChange[],
) {
  const uses = await countsOf(logs, withoutRejections({ ...USED, ...period }), 'workload', 'key');
  const rank = (by: 'workload' | 'key') =>
    [...Map.groupBy(uses, (row) => row[by])]
      .flatMap(([name, rows]) => (name ? { name, count: sum(rows) } : []))
      .sort((one, other) => other.count - one.count);
  const workloads = rank('workload');
  const { refused = [], routine = [] } = Object.groupBy(await refusals(logs, period), ({ reason }) =>
    ROUTINE.includes(reason) ? 'routine' : 'refused',
  );
  const findings = await findingsOf(logs, changes, { ...period });
  const accessChanges = accessChangesIn(ofAccess, period);
  const totals = {
    uses: sum(uses),
    workloads: workloads.filter(({ name }) => name !== 'lastmile').length,
    refused: sum(refused),
    findings: findings.length,
    accessChanges: accessChanges.length,
  };
  return { ...period, totals, workloads, keys: rank('key'), refused, routine, findings, accessChanges };
}

/** Includes merged repeats. Each row cites its latest entry. */
async function refusals(logs: Logs, period: ClosedPeriod) {
  const filter = { anyOf: [REFUSED, { kind: 'refusals' }], ...period };
  const rows = await countsOf(logs, filter, 'workload', 'operation', 'key', 'reason');
  return rows
    .map(({ origin, workload, operation, key, reason, count, lastLeaf }) => {
      // Refused connections have no caller.
      const caller = operation === 'gateway.handshake' ? '' : workload;
      return { origin, workload: caller, operation, key, reason, count, leaf: lastLeaf };
    })
    .sort((one, other) => other.count - one.count || other.leaf - one.leaf);
}

/** Returns the key uses of all logs over time. */
export async function usesOverTime(logs: Logs, period: ClosedPeriod): Promise<Timeline> {
  const each = await Promise.all(logs.map(async ({ log }) => (await activity(log, USED, period)).timeline));
  const intervals = each[0]!.intervals.map(({ start }, i) => ({
    start,
    values: [each.reduce((all, one) => all + one.intervals[i]!.values[0]!, 0)],
  }));
  return { ...each[0]!, series: [{ name: 'Uses' }], intervals };
}
