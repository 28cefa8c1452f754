/** Defines `lastmile incident report`, which writes the report of an incident. */

import { type Command, InvalidArgumentError } from 'commander';
import { timeOrAgo } from '../input/time.ts';
import { alsoOption, type HistoryFlags, withLogOptions } from '../investigation/query/open-history.ts';
import { gatherReport } from '../reports/gather.ts';
import { type ReportFlags, withReportOptions, writeReport } from '../reports/report-output.ts';
import type { CliContext } from '../shared/context.ts';

type Flags = HistoryFlags & ReportFlags & Partial<Record<'since' | 'detectedAt', string>>;

function reference(text: string): string {
  if (/[\p{L}\p{N}]/u.test(text) && text.length <= 100) return text.trim();
  throw new InvalidArgumentError(
    'Give a reference such as INC-12: at most 100 characters, with a letter or digit.',
  );
}

export function addIncident(program: Command, context: CliContext): void {
  const command: Command = program
    .command('incident')
    .description('Report on an incident from the audit log.')
    .command('report')
    .summary('write the report of an incident')
    .description(
      "Write an incident's timeline, impact, actions taken and still open, and the times to freeze and to rotate. The report gathers the audit entries whose --reason contains the reference as a whole word. Exit code 5 if it may be incomplete.",
    )
    .argument('<reference>', 'the reference in the --reason of the commands, such as INC-12', reference)
    .option(
      '--since <time>',
      'start of the compromise, for the impact: RFC 3339, or a time ago; default: 7d before the first related finding or action',
      timeOrAgo,
    )
    .option(
      '--detected-at <time>',
      'measure the response times from this time; default: the first related finding or action',
      timeOrAgo,
    )
    .addOption(alsoOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile incident report INC-12\n  lastmile incident report INC-12 --since 30d --out inc-12.html\n',
    )
    .action(async (name: string, flags: Flags) => {
      const { gatherIncident } = await import('../reports/incident.ts');
      const { incidentDocument } = await import('../reports/incident-document.ts');
      const query = { reference: name, since: flags.since, detectedAt: flags.detectedAt };
      const report = await gatherReport(context, command, (logs) => gatherIncident(logs, query, Date.now()));
      await writeReport(context, flags, report, incidentDocument(report), report.gapAdvice);
    });
  withLogOptions(withReportOptions(command), context);
}
