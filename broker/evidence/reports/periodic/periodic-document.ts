/** Lays out the periodic report as a document. */

import { textsOf } from '../../../audit/history/verdict.ts';
import { code, joined, notice, paragraph } from '../../document/builders.ts';
import type { Document, Stat, Timeline } from '../../document/document.ts';
import { formatCount, formatTime } from '../../document/format.ts';
import { accessChangeBlocks, approvedText, ranked } from '../access-history/access-changes.ts';
import * as part from '../blocks.ts';
import { cited, when } from '../blocks.ts';
import { rollbacksFirst } from '../key-changes.ts';
import { describeChange } from '../log-records.ts';
import { describeKeyChange, type KeyChange } from './key-life.ts';
import type { PeriodicReport } from './periodic.ts';
import { CAUSES, neededApproval, type UnapprovedUse } from './unapproved-uses.ts';

const ROWS = 8;
const NONE_READ = 'The entries that were read show none. The accepted gap may hide some.';
const TOTALS = [
  ['uses', 'Key uses'],
  ['workloads', 'Active workloads'],
  ['refused', 'Refused requests'],
  ['findings', 'Findings'],
  ['accessChanges', 'Access changes'],
] as const;

const KEY_CHANGE_COLUMNS = {
  When: when,
  Change: describeKeyChange,
  Reason: ({ reason }: KeyChange) => reason,
  By: (change: KeyChange) => [part.actor(change), approvedText(change)],
};
const UNAPPROVED_COLUMNS = {
  'First use': when,
  Workload: ({ workload }: UnapprovedUse) => code(workload),
  Request: ({ operation, key }: UnapprovedUse) => [operation, ' ', code(key)],
  Rule: ({ rules }: UnapprovedUse) => joined(rules.map((rule) => code(rule))),
  Uses: ({ count }: UnapprovedUse) => count,
};

export function totalsOf({ totals, previous }: PeriodicReport): Stat[] {
  return TOTALS.map(([name, label]) => {
    const note = previous.totals ? comparison(totals[name], previous.totals[name]) : undefined;
    return { label, value: totals[name], note };
  });
}

export function periodicDocument(
  report: PeriodicReport,
  timeline?: Timeline,
  maxRows: number = ROWS,
): Document {
  const { headline, previous, detector, overdueRotations: overdue } = report;
  const none = report.acceptedGaps.length > 0 ? NONE_READ : part.noneIn(report);
  const table: typeof part.table = (rows, columns) => part.table(rows, columns, none, maxRows);
  const span = ({ since, until }: typeof previous | PeriodicReport) =>
    `${formatTime(since)} to ${formatTime(until)}`;
  const bars = (rows: PeriodicReport['keys']) => {
    const bars = rows.slice(0, 5).map(({ name, count }) => ({ label: code(name), value: count }));
    return [{ type: 'bars' as const, bars, empty: none }];
  };
  const findings = report.findings
    .toReversed()
    .sort((a, b) => +!!a.acknowledged - +!!b.acknowledged || a.severity.localeCompare(b.severity));
  const uncompared = `No comparison with the period before (${span(previous)}), which the log does not cover: ${previous.gaps.join('; ')}.`;
  const routine = [...Map.groupBy(report.routine, ({ reason }) => reason)]
    .map(([reason, rows]) => `${reason} ${formatCount(rows.reduce((all, { count }) => all + count, 0))}`)
    .join(', ');
  const sections = part.sectionsOf({
    '': [
      notice(headline.tone === 'good' && report.gaps.length > 0 ? 'warning' : headline.tone, headline.text),
      { type: 'stats', stats: totalsOf(report) },
      previous.totals ? paragraph(`Compared with ${span(previous)}.`) : notice('warning', uncompared),
      report.acceptedGaps.map((gap) => notice('warning', `The figures omit a gap: ${gap}`)),
      report.notes.map((note) => notice('warning', note)),
    ],
    Use: timeline ? [timeline] : [],
    'Busiest workloads': bars(report.workloads),
    'Busiest keys': bars(report.keys),
    'Uses without approval, of keys that needed it': part.table(
      report.unapprovedUses.filter(neededApproval).toReversed(),
      { ...UNAPPROVED_COLUMNS, Why: ({ cause }) => CAUSES[cause] },
      report.unreadPolicies.length > 0
        ? 'Not known, because a policy of the period could not be read.'
        : none,
      Infinity,
    ),
    'Operations that never needed approval, on keys that did': part.table(
      report.unapprovedUses.filter((use) => !neededApproval(use)).toReversed(),
      UNAPPROVED_COLUMNS,
      '',
      maxRows,
    ),
    Destructions: part.table(report.destructions.toReversed(), KEY_CHANGE_COLUMNS, none, Infinity),
    'Emergency access': table(report.emergencyUses.toReversed(), {
      'First use': when,
      Workload: ({ workload }) => code(workload),
      Request: ({ operation, key }) => [operation, ' ', code(key)],
      Rule: ({ rule }) => code(rule),
      Reason: ({ reason }) => reason,
      Ticket: ({ ticket }) => ticket,
      Approval: ({ approval }) => (approval === '' ? 'none needed' : code(approval)),
      Uses: ({ count }) => count,
    }),
    'Refused requests': [
      table(report.refused, {
        Caller: ({ workload }) => (workload ? code(workload) : 'unauthenticated'),
        Request: ({ operation, key }) => [operation === '*' ? 'various' : operation, key && [' ', code(key)]],
        Reason: ({ reason }) => reason || 'various',
        Count: ({ count }) => count,
        Latest: cited,
      }),
      routine ? paragraph(`Not counted, as routine or broker faults: ${routine}.`) : [],
    ],
    Findings: [
      part.detectorNotice(detector),
      table(findings, {
        When: when,
        Severity: ({ severity }) => severity,
        Signal: ({ signal }) => signal,
        Finding: (one) => [one.workload && [code(one.workload), ': '], part.findingText(one)],
        State: ({ acknowledged: by, misuse, severity }) =>
          by
            ? `acknowledged${misuse ? ' as misuse' : ''}: ${by.reason}`
            : { text: 'open', tone: severity === 'alert' ? 'bad' : 'warning' },
      }),
    ],
    'Overdue rotations, as of now': table([...(overdue.keys ?? []), ...(overdue.stalled ?? [])], {
      Key: ({ key }) => code(key),
      Problem: ({ why }) => why,
    }),
    'Rotations and rollbacks': table(rollbacksFirst(report.rotations), {
      When: when,
      Change: describeChange,
      Reason: ({ reason }) => reason,
      By: part.actor,
    }),
    'Other key changes': table(report.keyChanges.toReversed(), KEY_CHANGE_COLUMNS),
    'Access changes': accessChangeBlocks(ranked(report.accessChanges), none),
  });
  const placed = sections.map((one) => ({ ...one, half: one.blocks[0]?.type === 'bars' }));
  return {
    title: 'Key use report',
    subtitle: span(report),
    gaps: textsOf(report.gaps),
    sections: [...placed, part.CITATION_NOTE],
  };
}

function comparison(now: number, before: number): string {
  if (now === before) return 'unchanged';
  const percent = before >= 100 ? ` ${Math.round((Math.abs(now - before) / before) * 1000) / 10} %` : '';
  return `${now > before ? 'up' : 'down'}${percent} from ${formatCount(before)}`;
}
