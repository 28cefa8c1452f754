/** Implements `lastmile audit posture`, which checks the deployment's controls and compares them with a baseline. */

import type { Command } from 'commander';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readTextFile } from '../../input/files.ts';
import { alsoOption, type HistoryFlags, withHistory } from '../../investigation/query/open-history.ts';
import type { OpenLog } from '../../investigation/query/open-log.ts';
import type { postureReport } from '../../reports/posture/report.ts';
import { formatOf, type ReportFlags, withReportOptions, writeReport } from '../../reports/report-output.ts';
import { withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';

const MAX_BASELINE_BYTES = 64 << 20;
const MAX_NAMED = 5;

export function addAuditPosture(audit: Command, context: CliContext): void {
  const command: Command = audit
    .command('posture')
    .summary('check whether the deployment has become less safe')
    .description(
      'Check the controls of the policy, the keys and the audit log. With --baseline, exit code 1 for wider access, a weaker setting, a check that passed and now fails, a new finding, a newly accepted gap, or a kind of failure that the baseline accepts nowhere. Otherwise exit code 5 if the report is incomplete.',
    )
    .option('--baseline <file>', 'an earlier report in JSON, whose failures are accepted')
    .addOption(alsoOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile audit posture --out posture.json\n  lastmile audit posture --baseline posture.json\n',
    )
    .action(
      async ({ baseline: file, ...flags }: HistoryFlags & ReportFlags & { readonly baseline?: string }) => {
        const { parseBaseline } = await import('../../reports/posture/baseline.ts');
        const { collectPosture } = await import('../../reports/posture/facts.ts');
        const { lineageOf } = await import('../../reports/posture/lineage.ts');
        const { postureDocument, postureReport } = await import('../../reports/posture/report.ts');
        const check = async (logs: readonly OpenLog[]) => {
          const origins = logs.map(({ origin }) => origin);
          const lineage = await lineageOf(logs);
          const baseline =
            file === undefined
              ? undefined
              : parseBaseline(await readTextFile(context, file, MAX_BASELINE_BYTES), file, origins, lineage);
          return postureReport(await collectPosture(context, logs, lineage, Date.now()), baseline, lineage);
        };
        const report = await withHistory(context, flags, command, ({ history }) => history.report(check));
        // A report in a file may never be read.
        if ((flags.out ?? '-') !== '-' && flags.json !== true)
          for (const hint of report.hints) await write(context.stderr, `hint: ${hint}\n`);
        // A gap can last for months, and must not hide a new failure.
        const incomplete = await writeReport(context, flags, report, postureDocument(report)).catch(
          (error: unknown) => {
            if (error instanceof CliError && error.exitCode === EXIT.incomplete) return error;
            throw error;
          },
        );
        requirePassed(report, incomplete ?? undefined, file);
      },
    );
  withConnection(withReportOptions(command), context);
}

/** @throws CliError with the way back to exit code 0, for new failures or else for an incomplete report */
function requirePassed(
  { changes, rows, remedies }: ReturnType<typeof postureReport>,
  incomplete: CliError | undefined,
  baseline: string | undefined,
): void {
  const names = changes?.newFailures.map(({ check, subject }) => `${check} of ${subject}`) ?? [];
  const steps = [names.length > 0 ? remedies.failures : [], incomplete?.advice ?? remedies.unknown].flat();
  const isOutdated = rows.some(({ check, result }) => check.endsWith('-drift') && result === 'unknown');
  if (baseline !== undefined && (names.length > 0 || isOutdated)) {
    steps.push(`if the change is intended, accept it with a new baseline: ${renewal(baseline)}`);
  }
  const options = steps.length > 0 ? { advice: steps.map((step) => printable(step)).join('\n') } : {};
  if (names.length > 0) {
    const named = [...new Set(names)].slice(0, MAX_NAMED).join(', ');
    const gaps = incomplete ? `; ${incomplete.message}` : '';
    throw new CliError(EXIT.failed, printable(`new failures (${names.length}): ${named}${gaps}`), options);
  }
  if (incomplete !== undefined) throw new CliError(EXIT.incomplete, incomplete.message, options);
}

function renewal(baseline: string): string {
  if (formatOf({ out: baseline }) === 'json') return lastmile`audit posture --out ${baseline}`;
  return lastmile`audit posture --out ${baseline} --format json`;
}
