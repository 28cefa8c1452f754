/** Implements `lastmile audit posture`, which checks the deployment's controls and compares them with a baseline. */

import type { Command } from 'commander';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { OpenLog } from '../../../evidence/query/open-log.ts';
import type { PostureReport } from '../../../evidence/reports/posture/report.ts';
import { readTextFile } from '../../input/files.ts';
import { ALSO, LIVE_HISTORY } from '../../investigation/query/open-history.ts';
import {
  adviceFor,
  formatOf,
  formatOfFile,
  incompleteText,
  isBrief,
  REPORT_OPTIONS,
  REPORT_VIEWS,
  requireOneFormat,
} from '../../reports/report-output.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';
import { firstLines, screenText } from '../../shared/screen.ts';

const MAX_BASELINE_BYTES = 64 << 20;
const MAX_NAMED = 5;

export function addAuditPosture(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('posture', {
    summary: 'check whether the deployment has become less safe',
    description:
      'Check the controls of the policy, the keys and the audit log. With --baseline, exit code 1 for wider access, a weaker setting, a check that passed and now fails, a new finding, a newly accepted gap, or a kind of failure that the baseline accepts nowhere. Otherwise exit code 5 if the report is incomplete.',
    options: {
      '--baseline <file>': 'an earlier report in JSON, whose failures are accepted',
      ...ALSO,
      ...REPORT_OPTIONS,
    },
    examples: ['lastmile audit posture --out posture.json', 'lastmile audit posture --baseline posture.json'],
    connection: LIVE_HISTORY,
    ...REPORT_VIEWS,
    prepare: requireOneFormat,
    async run({ history }, input) {
      const { baseline, out = '-', json } = input.flags;
      const { omittedRemedies, postureDocument } = await import(
        '../../../evidence/reports/posture/report.ts'
      );
      const data = await history.report((logs) => checkPosture(context, logs, baseline));
      // A report in a file may never be read.
      if (out !== '-' && json !== true) {
        for (const hint of data.hints) await write(context.stderr, `hint: ${hint}\n`);
      }
      const document = postureDocument(data, formatOf(input) === 'text');
      return { data, document, omitted: omittedRemedies(data) };
    },
    async brief({ data }) {
      const { postureScreen } = await import('../../reports/posture/posture-screen.ts');
      return screenText(postureScreen(data));
    },
    omissions: ({ omitted }) => [
      { what: 'remedies for further subjects of the same checks', count: omitted },
    ],
    verdict: ({ data }, input) => requirePassed(data, input.flags.baseline, isBrief(input)),
  });
}

async function checkPosture(
  context: CliContext,
  logs: readonly OpenLog[],
  file: string | undefined,
): Promise<PostureReport> {
  const { parseBaseline } = await import('../../../evidence/reports/posture/baseline.ts');
  const { collectPosture } = await import('../../../evidence/reports/posture/facts.ts');
  const { lineageOf } = await import('../../../evidence/reports/posture/lineage.ts');
  const { postureReport } = await import('../../../evidence/reports/posture/report.ts');
  const origins = logs.map(({ origin }) => origin);
  const lineage = await lineageOf(logs);
  const baseline =
    file === undefined
      ? undefined
      : parseBaseline(await readTextFile(context, file, MAX_BASELINE_BYTES), file, origins, lineage);
  return postureReport(await collectPosture(logs, lineage, Date.now()), baseline, lineage);
}

/**
 * A gap can last for months, and must not hide a new failure.
 * @param isShort omits what the summary above the error has already said
 * @throws CliError with the way back to exit code 0, for new failures or else for an incomplete report
 */
function requirePassed(report: PostureReport, baseline: string | undefined, isShort: boolean): void {
  const names = report.changes?.newFailures.map(({ check, subject }) => `${check} of ${subject}`) ?? [];
  const problems: string[] = [];
  if (names.length > 0) {
    const named = isShort ? '' : `: ${[...new Set(names)].slice(0, MAX_NAMED).join(', ')}`;
    problems.push(`new failures (${names.length})${named}`);
  }
  if (report.gaps.length > 0) problems.push(incompleteText(messagesOf(report.gaps), isShort));
  if (problems.length === 0) return;
  const advice = stepsToPass(report, baseline, isShort);
  const exitCode = names.length > 0 ? EXIT.failed : EXIT.incomplete;
  throw new CliError(exitCode, printable(problems.join('; ')), { advice });
}

function stepsToPass(report: PostureReport, baseline: string | undefined, isShort: boolean): string[] {
  const { changes, rows, remedies } = report;
  const hasFailed = changes !== null && changes.newFailures.length > 0;
  const forRole = adviceFor(report);
  const forGaps = forRole.length > 0 ? forRole : remedies.unknown.map(String);
  const forFailures = hasFailed ? remedies.failures.map(String) : [];
  const steps = isShort ? firstLines(forGaps) : [...forFailures, ...forGaps];
  const isOutdated = rows.some(({ check, result }) => check.endsWith('-drift') && result === 'unknown');
  if (baseline !== undefined && (hasFailed || isOutdated)) {
    steps.push(`if the change is intended, accept it with a new baseline: ${renewal(baseline)}`);
  }
  return steps;
}

function renewal(baseline: string): string {
  if (formatOfFile(baseline) === 'json') return lastmile`audit posture --out ${baseline}`;
  return lastmile`audit posture --out ${baseline} --format json`;
}
