/** Defines `lastmile audit report`, which summarizes a period. */

import type { Command } from 'commander';
import { acceptAdvice } from '../../../audit/history/gap-advice.ts';
import { gatherReport } from '../../../evidence/reports/gather.ts';
import { storedPolicy } from '../../../evidence/reports/stored-policy.ts';
import { requireRange, timeOrAgo } from '../../input/time.ts';
import { ALSO, HISTORY } from '../../investigation/query/open-history.ts';
import {
  formatOf,
  REPORT_OPTIONS,
  REPORT_VIEWS,
  reportVerdict,
  requireOneFormat,
} from '../../reports/report-output.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { screenText } from '../../shared/screen.ts';

export function addAuditReport(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('report', {
    summary: 'summarize a period on one page',
    description:
      'Summarize key use, refused requests, findings, uses without approval, key changes and access changes, and compare them with the period before. Access changes are ranked by danger, and name their authors. Exit code 5 if the report may be incomplete, except for an accepted gap.',
    options: {
      '--since <time>': {
        help: 'start of the period: RFC 3339, or a time ago; default 30d',
        parse: timeOrAgo,
      },
      '--until <time>': { help: 'end of the period, exclusive; default now', parse: timeOrAgo },
      ...ALSO,
      ...REPORT_OPTIONS,
    },
    examples: [
      'lastmile audit report --since 30d',
      'lastmile audit report --since 2026-01-01 --until 2026-04-01 --out q1.html',
    ],
    connection: HISTORY,
    ...REPORT_VIEWS,
    prepare(input) {
      requireOneFormat(input);
      const now = new Date().toISOString();
      const { since = timeOrAgo('30d'), until = now } = input.flags;
      const period = { since, until: [until, now].sort()[0]! };
      requireRange(period);
      return { period, format: formatOf(input) };
    },
    async run(opened, { prepared: { period, format } }) {
      const { addGaps, gatherPeriod, usesOverTime } = await import(
        '../../../evidence/reports/periodic/periodic.ts'
      );
      const { periodicDocument } = await import('../../../evidence/reports/periodic/periodic-document.ts');
      const { overdueRotations } = await import('../../../evidence/reports/overdue-rotations.ts');
      const report = await gatherReport(opened, async (logs, client) => {
        // As a Markdown table, the chart alone would fill the page.
        const timeline = format === 'html' ? await usesOverTime(logs, period) : undefined;
        const found = await gatherPeriod(logs, period, Date.now(), (hash) =>
          storedPolicy(opened.brokers, hash),
        );
        const overdue = await overdueRotations(logs, found.gaps, client, (gap) =>
          addGaps(found, [gap], 0, acceptAdvice),
        );
        return { ...found, timeline, overdueRotations: overdue };
      });
      const { timeline, news, ...data } = report;
      const maxRows = format === 'text' ? Infinity : undefined;
      return { data, news, document: periodicDocument(report, timeline, maxRows) };
    },
    async brief({ data, news }) {
      const { periodicScreen } = await import('../../reports/periodic/periodic-screen.ts');
      return screenText(periodicScreen({ ...data, news }));
    },
    verdict: reportVerdict,
  });
}
