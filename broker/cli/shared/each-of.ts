/** Changes each of several subjects, and prints what became of it: one that fails keeps none of the others from it. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { asOperator } from './connection.ts';
import type { CliContext } from './context.ts';
import { formatReport, reportJson, reportOf } from './failure.ts';
import { json, printable, write } from './output.ts';

/** What is looked up about each subject that was changed. It begins after the last change, and its failure is not the command's. */
interface FollowUp<T, Found> {
  /** What is looked up; the field that it is in with `--json`. */
  readonly name: string;
  readonly ask: (outcome: T, subject: string) => Promise<Found>;
  readonly textOf: (found: Found) => string;
  /** The command that looks it up later. */
  readonly later: (subject: string) => string;
}

/**
 * In an incident the rest is as urgent as what fails.
 *
 * @param isJson all outcomes at the end, in place of a line for each
 * @param change at the control listener
 * @throws what a single subject fails with; CliError when one of several failed
 */
export async function eachOf<T, Found>(
  { stdout, stderr }: Pick<CliContext, 'stdout' | 'stderr'>,
  isJson: boolean,
  subjects: readonly string[],
  change: (subject: string) => Promise<T>,
  lineOf: (outcome: T, subject: string) => string,
  followUp?: FollowUp<T, Found>,
): Promise<void> {
  const outcomes: unknown[] = [];
  const followUps: (() => Promise<void>)[] = [];
  let failed = 0;
  for (const subject of subjects) {
    try {
      const outcome = await asOperator(() => change(subject));
      const at = outcomes.push(outcome) - 1;
      if (followUp !== undefined)
        followUps.push(async () => {
          const found = await follow(isJson ? undefined : { stdout, stderr }, followUp, outcome, subject);
          outcomes[at] = { ...outcome, [followUp.name]: found };
        });
      if (!isJson) await write(stdout, `${lineOf(outcome, subject)}\n`);
    } catch (error) {
      const report = reportOf(error);
      if (subjects.length === 1 || report === undefined) throw error;
      failed++;
      outcomes.push({ subject, ...reportJson(report) });
      if (!isJson) await write(stderr, `${printable(subject)}: ${formatReport(report)}`);
    }
  }
  for (const run of followUps) await run();
  if (isJson) await write(stdout, json(outcomes));
  if (failed > 0) throw new CliError(EXIT.failed, `${failed} of ${subjects.length} failed`);
}

/** @returns what was found, or why nothing was, for `--json` */
async function follow<T, Found>(
  printTo: Pick<CliContext, 'stdout' | 'stderr'> | undefined,
  { name, ask, textOf, later }: FollowUp<T, Found>,
  outcome: T,
  subject: string,
): Promise<unknown> {
  try {
    const found = await asOperator(() => ask(outcome, subject));
    if (printTo !== undefined) await write(printTo.stdout, `\n${textOf(found)}\n`);
    return found;
  } catch (error) {
    const report = reportOf(error);
    if (report === undefined) throw error;
    const why = printable(
      report.reason === undefined ? report.message : `${report.reason}: ${report.message}`,
    );
    if (printTo !== undefined)
      await write(
        printTo.stderr,
        `${printable(subject)}: done, but "${name}" could not be looked up (${why}); try ${later(subject)}\n`,
      );
    return reportJson(report);
  }
}
