/** `lastmile audit impact`: the scope of a compromise. */

import type { Command } from 'commander';
import type { Filter } from '../../../audit/question/filter.ts';
import { allPages, type Questions } from '../../../audit/question/questions.ts';
import { writeOutput } from '../../input/files.ts';
import { type CliContext, CliError, EXIT } from '../../shared/context.ts';
import { json, write } from '../../shared/output.ts';
import { askLog, type LogFlags, withLogOptions } from '../query/asked-log.ts';
import { type QuestionFlags, questionOf, withQuestion } from './question.ts';
import { reportText } from './report-text.ts';

const NEWLINE = Buffer.from('\n');

export function addAuditImpact(audit: Command, context: CliContext): void {
  const command: Command = withQuestion(audit.command('impact'))
    .summary('the scope of a compromise')
    .description(
      'What was done with something that is compromised: data keys handed out, what was signed, decrypted and MACed, by whom, which keys to rotate, and what is still in use. Each option that names something may be repeated, and an entry is affected when any of them is involved. Exit code 5 when more may be affected than the report says.',
    )
    .option('--entries <file>', 'write every affected entry here as it was logged, one a line')
    .addHelpText(
      'after',
      `
Examples:
  lastmile audit impact --workload spiffe://example.org/ns/payments/sa/api --since 7d
  lastmile audit impact --issuer github --claim run_id --known-good runs.txt --since 42d
  lastmile audit impact --firmware '<7.8.4' --key payments/jwt@1 --json
`,
    )
    .action(async (flags: QuestionFlags & LogFlags & { readonly entries?: string }) => {
      if (flags.entries === '-')
        throw new CliError(EXIT.usage, '--entries takes a file: standard output has the report');
      const question = await questionOf(context, flags);
      const { assessImpact } = await import('../../../impact/impact.ts');
      const { gaps } = await askLog(context, flags, command, async (log) => {
        const { report, affected } = await assessImpact(log, question, Date.now());
        await write(context.stdout, flags.json === true ? json(report) : reportText(report, flags.limit));
        if (flags.entries !== undefined)
          await writeOutput(context, flags.entries, linesOf(log, affected, report.logSize), 0o600);
        return report;
      });
      if (gaps.length > 0)
        throw new CliError(EXIT.incomplete, `the report is incomplete: ${gaps.join('; ')}`);
    });
  withLogOptions(command, context);
}

async function* linesOf(log: Questions, filter: Filter, before: number): AsyncGenerator<Uint8Array> {
  for await (const { entries } of allPages(log, filter, { before, oldestFirst: true }))
    yield Buffer.concat(entries.flatMap(({ bytes }) => [bytes, NEWLINE]));
}
