/** Summarizes an incident report for one screen. */

import { textsOf } from '../../audit/history/verdict.ts';
import { formatCount, formatTime } from '../../evidence/document/format.ts';
import { detectorWarnings } from '../../evidence/reports/blocks.ts';
import type { IncidentReport } from '../../evidence/reports/incident.ts';
import {
  NO_SUBJECT,
  nothingOpen,
  responseTime,
  rotationCaveat,
} from '../../evidence/reports/incident-document.ts';
import { openingSentences } from '../../evidence/reports/incident-opening.ts';
import { someOf, tally } from '../../evidence/shared/lists.ts';
import { harmAndVerdict, keyUseList, otherUseLists } from '../investigation/impact/impact-screen.ts';
import type { Screen } from '../shared/screen.ts';

export function incidentScreen(report: IncidentReport & { readonly detector: string | null }): Screen {
  const { merged, open, start } = report;
  const subjects = report.subjects.map(({ kind, name }) => `${kind} ${name}`);
  const verdict = report.impact.length > 0 ? harmAndVerdict(merged) : [NO_SUBJECT, report.containment];
  return {
    gaps: textsOf(report.gaps),
    conclusion: [...openingSentences(report), ...verdict],
    lists: [
      { title: `Still open (${formatCount(open.length)})`, items: open, least: 2 },
      keyUseList(merged),
      ...otherUseLists(merged),
      { title: 'Notes', items: [...detectorWarnings(report.detector), ...report.notes, ...merged.notes] },
    ],
    summary: [
      ['Still open', open.length === 0 ? nothingOpen(report) : ''],
      ['Affected', someOf(subjects, 2)],
      [
        'Assessed since',
        merged.since === undefined ? '' : `${formatTime(merged.since)}, including legitimate uses`,
      ],
      ['Times run from', `${formatTime(start.time, 'second')}, ${start.text}`],
      ['Time to freeze', responseTime(report.timeToFreeze)],
      ['Time to rotate', responseTime(report.timeToRotate) + rotationCaveat(report)],
      ['Findings', someOf(tally(report.findings, ({ signal }) => signal))],
      ['Actions taken', formatCount(report.actions.length)],
    ],
    details: 'the timeline, the impact on each key, and the rotations',
  };
}
