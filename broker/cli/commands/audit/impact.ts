/** Implements `lastmile audit impact`, which reports the scope of a compromise. */

import type { Command } from 'commander';
import { gapAdvice } from '../../../audit/history/gap-advice.ts';
import type { Gap } from '../../../audit/history/verdict.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { allPages, type LogQueries } from '../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { writeOutput } from '../../input/files.ts';
import { containmentOf } from '../../investigation/impact/containment.ts';
import { reportText } from '../../investigation/impact/report-text.ts';
import {
  parseImpactQuery,
  type SelectorFlags,
  withImpactSelectors,
} from '../../investigation/impact/selectors.ts';
import {
  alsoOption,
  type HistoryFlags,
  withHistory,
  withLogOptions,
} from '../../investigation/query/open-history.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, write } from '../../shared/output.ts';

const NEWLINE = Buffer.from('\n');
const NO_MATCH =
  'warning: the known-good list matches no key use, so every use counts as affected. Check that it lists this claim and covers this period\n';

export function addAuditImpact(audit: Command, context: CliContext): void {
  const command: Command = withImpactSelectors(audit.command('impact'))
    .summary('assess the impact of a compromise')
    .description(
      'List the operations that involved a compromised identity, key or component: data keys released, content signed, decrypted or MACed, and the callers. The report also lists the keys to rotate and whether they are still in use. Selectors are repeatable, and an entry is affected if it matches any of them. Exit code 5 if the report may be incomplete.',
    )
    .option('--entries <file>', 'write every affected entry to this file exactly as logged, one per line')
    .addOption(alsoOption())
    .addHelpText(
      'after',
      `
Examples:
  lastmile audit impact --workload spiffe://example.org/ns/payments/sa/api --since 7d
  lastmile audit impact --peer 203.0.113.7 --since 7d
  lastmile audit impact --issuer github --claim run_id --known-good runs.txt --since 42d
  lastmile audit impact --firmware '<7.8.4' --key payments/jwt@1 --json
`,
    )
    .action(async (flags: SelectorFlags & HistoryFlags & { readonly entries?: string }) => {
      if (flags.entries === '-')
        throw new CliError(EXIT.usage, '--entries needs a file, because the report goes to standard output');
      const query = await parseImpactQuery(context, flags);
      const { assessImpact } = await import('../../../incident/impact/impact.ts');
      const { mergeFacts } = await import('../../../incident/impact/assessment.ts');
      const assess = async (logs: readonly NamedLog[]) => {
        const assessed = await assessImpact(logs, query, Date.now());
        const reports = assessed.map(({ report }) => report);
        const merged = mergeFacts(assessed, flags.limit);
        const { gaps, search, split } = merged;
        const facts = reports.length === 1 ? { ...reports[0], search } : { ...merged, logs: reports };
        const whole = { ...containmentOf(merged), ...facts };
        if (flags.json === true) await write(context.stdout, json(whole));
        else await write(context.stdout, reportText(merged, reports, flags.limit));
        if (split?.knownGoodUses === 0 && split.values.length > 0) await write(context.stderr, NO_MATCH);
        async function* lines(): AsyncGenerator<Uint8Array> {
          for (const [i, { report, affected }] of assessed.entries())
            yield* linesOf(logs[i]!.log, affected, report.logSize);
        }
        if (flags.entries !== undefined) await writeOutput(context, flags.entries, lines(), 0o600);
        return { gaps, windowGaps: assessed.flatMap(({ windowGaps }) => windowGaps) };
      };
      const { gaps, windowGaps } = await withHistory(context, flags, command, ({ history }) =>
        history.report(assess),
      );
      requireNoGaps(gaps, windowGaps);
    });
  withLogOptions(command, context);
}

/** The report's counts and verdict are conclusions, so an accepted gap fails it too. */
function requireNoGaps(gaps: readonly string[], windowGaps: readonly Gap[]): void {
  if (gaps.length === 0) return;
  const advice = gapAdvice(windowGaps).join('\n');
  throw new CliError(
    EXIT.incomplete,
    `the report is incomplete: ${gaps.join('; ')}`,
    advice ? { advice } : {},
  );
}

async function* linesOf(log: LogQueries, filter: Filter, before: number): AsyncGenerator<Uint8Array> {
  for await (const { entries } of allPages(log, filter, { before, oldestFirst: true }))
    yield Buffer.concat(entries.flatMap(({ bytes }) => [bytes, NEWLINE]));
}
