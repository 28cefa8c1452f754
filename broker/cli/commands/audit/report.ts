/** Defines `lastmile audit report`, which summarizes a period. */

import type { Command } from 'commander';
import { acceptAdvice } from '../../../audit/history/gap-advice.ts';
import { requireRange, timeOrAgo } from '../../input/time.ts';
import { alsoOption, type HistoryFlags, withLogOptions } from '../../investigation/query/open-history.ts';
import { gatherReport } from '../../reports/gather.ts';
import { formatOf, type ReportFlags, withReportOptions, writeReport } from '../../reports/report-output.ts';
import type { CliContext } from '../../shared/context.ts';

type Flags = HistoryFlags & ReportFlags & Partial<Record<'since' | 'until', string>>;

export function addAuditReport(audit: Command, context: CliContext): void {
  const command: Command = audit
    .command('report')
    .summary('summarize a period on one page')
    .description(
      'Summarize key use, refused requests, findings, overdue rotations and access changes, and compare them with the period before. Exit code 5 if the report may be incomplete, except for an accepted gap.',
    )
    .option('--since <time>', 'start of the period: RFC 3339, or a time ago; default 30d', timeOrAgo)
    .option('--until <time>', 'end of the period, exclusive; default now', timeOrAgo)
    .addOption(alsoOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile audit report --since 30d\n  lastmile audit report --since 2026-01-01 --until 2026-04-01 --out q1.html\n',
    )
    .action(async (flags: Flags) => {
      const now = new Date().toISOString();
      const { since = timeOrAgo('30d'), until = now } = flags;
      const period = { since, until: [until, now].sort()[0]! };
      requireRange(period);
      const { addGaps, gatherPeriod, usesOverTime } = await import('../../reports/periodic.ts');
      const { periodicDocument } = await import('../../reports/periodic-document.ts');
      const { overdueRotations } = await import('../../reports/overdue-rotations.ts');
      const { timeline, ...report } = await gatherReport(context, command, async (logs, client) => {
        // As a Markdown table, the chart alone would fill the page.
        const timeline = formatOf(flags) === 'html' ? await usesOverTime(logs, period) : undefined;
        const found = await gatherPeriod(logs, period);
        return {
          ...found,
          timeline,
          overdueRotations: await overdueRotations(context, logs, found.gaps, client, (gap) =>
            addGaps(found, [gap], 0, acceptAdvice),
          ),
        };
      });
      await writeReport(context, flags, report, periodicDocument(report, timeline), report.gapAdvice);
    });
  withLogOptions(withReportOptions(command), context);
}
