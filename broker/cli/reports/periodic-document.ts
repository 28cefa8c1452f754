/** Lays out the periodic report on one page. */

import type { Block, Document, Inline, Stat, Timeline } from '../document/document.ts';
import { formatCount, formatTime } from '../document/format.ts';
import { CITATION_NOTE, cited, code, tableOf } from './blocks.ts';
import { type Change, describeChange, listOf } from './log-records.ts';
import type { PeriodicReport } from './periodic.ts';

const ROWS = 8;
const LABELS = {
  uses: 'Key uses',
  workloads: 'Active workloads',
  refused: 'Refused requests',
  findings: 'Findings',
  accessChanges: 'Access changes',
} as const;

export function periodicDocument(report: PeriodicReport, timeline?: Timeline): Document {
  const { totals, previous, detector, overdueRotations: overdue } = report;
  const none =
    report.gaps.length > 0 ? 'None was found, but the report is incomplete.' : 'None in this period.';
  const span = ({ since, until }: typeof previous | PeriodicReport) =>
    `${formatTime(since)} to ${formatTime(until)}`;
  const notice = (text: string): Block => ({ type: 'notice', tone: 'warning', text });
  const stats = (Object.keys(LABELS) as (keyof typeof LABELS)[]).map(
    (name): Stat => ({
      label: LABELS[name],
      value: totals[name],
      note: previous.totals ? comparison(totals[name], previous.totals[name]) : undefined,
    }),
  );
  const bars = (rows: PeriodicReport['keys']): Block[] => [
    {
      type: 'bars',
      bars: rows.slice(0, 5).map(({ name, count }) => ({ label: code(name), value: count })),
      empty: none,
    },
  ];
  const findings = report.findings
    .toReversed()
    .sort((a, b) => Number(!!a.acknowledged) - Number(!!b.acknowledged));
  return {
    title: 'Key use report',
    subtitle: span(report),
    gaps: report.gaps,
    sections: [
      {
        blocks: [
          { type: 'stats', stats },
          previous.totals
            ? { type: 'text', text: `Compared with ${span(previous)}.` }
            : notice(
                `No comparison with the period before (${span(previous)}), which the log does not cover: ${previous.gaps.join('; ')}.`,
              ),
          ...report.notes.map(notice),
        ],
      },
      ...(timeline ? [{ title: 'Use', blocks: [timeline] }] : []),
      { title: 'Busiest workloads', half: true, blocks: bars(report.workloads) },
      { title: 'Busiest keys', half: true, blocks: bars(report.keys) },
      {
        title: 'Refused requests',
        blocks: tableOf(
          ['Caller', 'Request', 'Reason', 'Count', 'Latest'],
          report.refused,
          (one) => [
            code(one.workload),
            [one.operation === '*' ? 'various' : one.operation, one.key && [' ', code(one.key)]],
            one.reason || 'various',
            formatCount(one.count),
            cited(one),
          ],
          none,
          ROWS,
        ),
      },
      {
        title: 'Findings',
        blocks: [
          ...(detector === 'running'
            ? []
            : [
                notice(
                  `Anomaly detection is ${detector ?? 'in an unknown state'}, so misuse may have raised no finding.`,
                ),
              ]),
          ...tableOf(
            ['Time', 'Signal', 'Finding', 'State', 'Entry'],
            findings,
            (one) => [
              formatTime(one.time),
              one.signal,
              one.text,
              one.acknowledged ? `acknowledged: ${one.acknowledged.reason}` : { text: 'open', tone: 'bad' },
              cited(one),
            ],
            none,
            ROWS,
          ),
        ],
      },
      {
        title: 'Overdue rotations, as of now',
        blocks: [
          ...(overdue.keys === null ? [notice('The rotation limits of the policy could not be read.')] : []),
          ...(overdue.keys === null && !overdue.stalled?.length
            ? []
            : tableOf(
                ['Key', 'Problem'],
                [...(overdue.keys ?? []), ...(overdue.stalled ?? [])],
                ({ key, why }) => [code(key), why],
                "No key was found past the policy's age or use limit.",
                ROWS,
              )),
          ...(overdue.stalled === null
            ? [
                notice(
                  'Paused and blocked rotations are not shown: that needs a broker and a role with Admin.ListRotations.',
                ),
              ]
            : []),
        ],
      },
      {
        title: 'Access changes',
        blocks: tableOf(
          ['Time', 'Change', 'By', 'Entry'],
          report.accessChanges.toReversed(),
          (one) => [
            formatTime(one.time),
            changeText(one),
            one.by === 'lastmile' ? 'the broker' : code(one.by),
            cited(one),
          ],
          none,
          ROWS,
        ),
      },
      { blocks: [{ type: 'text', text: CITATION_NOTE }] },
    ],
  };
}

function comparison(now: number, before: number): string {
  if (now === before) return 'unchanged';
  const percent = before >= 100 ? ` ${Math.round((Math.abs(now - before) / before) * 1000) / 10} %` : '';
  return `${now > before ? 'up' : 'down'}${percent} from ${formatCount(before)}`;
}

function changeText(change: Change): Inline {
  // Indented lines are the fields of the item above them.
  const differences = listOf(change.detail['differences']).filter((line) => !String(line).startsWith(' '));
  const isCut = differences.length > 3 || change.detail['furtherDifferences'];
  const summary = [...differences.slice(0, 3), ...(isCut ? ['and more'] : [])].join('; ') || change.reason;
  return `${describeChange(change)}${summary && `: ${summary}`}`;
}
