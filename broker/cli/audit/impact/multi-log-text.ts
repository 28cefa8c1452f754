/** Formats the impact reports of several logs as text: the conclusion, totals, the remaining steps, then each report. */

import type { ImpactReport } from '../../../incident/impact/report.ts';
import { fittedTable, list, paragraph } from './layout.ts';
import { nextSteps } from './next-steps.ts';
import { detailsText, leadText, summaryText } from './report-text.ts';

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
    leadText(reports, gapsOf(reports)),
    fittedTable(
      ['LOG', ...Object.keys(SUMS)],
      [
        ...reports.map((report) => [report.origin ?? '', ...sums.map((of) => String(of(report)))]),
        ['all', ...sums.map((of) => String(reports.reduce((sum, report) => sum + of(report), 0)))],
      ],
    ),
    list('Remaining steps', nextSteps(reports)),
    ...reports.flatMap((report) => [
      paragraph('== ', report.origin ?? ''),
      summaryText(report),
      detailsText(report, limit),
    ]),
    list('Notes', [...new Set(reports.flatMap(({ notes }) => notes))]),
  ]
    .filter((part) => part !== '')
    .join('\n');
}
