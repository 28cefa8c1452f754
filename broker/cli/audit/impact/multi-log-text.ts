/** Formats the impact reports of several logs as text: totals, each report, and one list of remediation steps. */

import type { ImpactReport } from '../../../incident/impact/report.ts';
import { printable, table } from '../../shared/output.ts';
import { nextSteps } from './next-steps.ts';
import { findingsText, list } from './report-text.ts';

const SUMS: Readonly<Record<string, (report: ImpactReport) => number>> = {
  'KEY USES': ({ uses }) => uses,
  'DATA KEYS': ({ dataKeys }) => dataKeys.count,
  SIGNED: ({ signed }) => signed.count,
  DECRYPTED: ({ decrypted }) => decrypted.count,
  MACED: ({ maced }) => maced.count,
  ENCRYPTED: ({ encrypted }) => encrypted.count,
  UNKNOWN: ({ unknown }) => unknown.count,
};

/** Returns the distinct gaps. A gap that only some logs have is prefixed with the log's origin. */
export function gapsOf(reports: readonly ImpactReport[]): string[] {
  const isOfAll = (gap: string): boolean => reports.every(({ gaps }) => gaps.includes(gap));
  return [
    ...new Set(
      reports.flatMap(({ origin, gaps }) => gaps.map((gap) => (isOfAll(gap) ? gap : `${origin}: ${gap}`))),
    ),
  ];
}

/** @param limit maximum rows per table */
export function multiLogReportText(reports: readonly ImpactReport[], limit: number): string {
  const sums = Object.values(SUMS);
  return [
    gapsOf(reports)
      .map((gap) => `INCOMPLETE: ${printable(gap)}\n`)
      .join(''),
    table(
      ['LOG', ...Object.keys(SUMS)],
      [
        ...reports.map((report) => [report.origin ?? '', ...sums.map((of) => of(report))]),
        ['all', ...sums.map((of) => reports.reduce((sum, report) => sum + of(report), 0))],
      ],
    ),
    ...reports.map((report) => `== ${printable(report.origin ?? '')}\n\n${findingsText(report, limit)}`),
    list('Remaining steps', nextSteps(reports)),
    list('Notes', [...new Set(reports.flatMap(({ notes }) => notes))]),
  ]
    .filter((part) => part !== '')
    .join('\n');
}
