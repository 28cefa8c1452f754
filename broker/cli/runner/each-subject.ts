/** Applies a change to several subjects and reports each outcome, continuing after failures. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { asOperator } from '../shared/connection.ts';
import { failureReportOf, formatReport, reportJson } from '../shared/failure.ts';
import { continueIfOutputLost } from '../shared/lost-output.ts';
import { printable, write } from '../shared/output.ts';
import type { Input } from './runner.ts';

/** A query for each changed subject. Queries start after the last change, and cannot fail the command. */
interface FollowUp<T, Found> {
  /** Names the result in messages, and is its field name in `--json`. */
  readonly name: string;
  readonly ask: (outcome: T, subject: string) => Promise<Found>;
  readonly textOf: (found: Found) => string;
  /** Returns the command that the user can run to repeat the query. */
  readonly later: (subject: string) => string;
}

interface Change<T, Found> {
  readonly change: (subject: string) => Promise<T>;
  /** Printed as soon as its subject has changed. */
  readonly line: (outcome: T, subject: string) => string;
  readonly followUp?: FollowUp<T, Found> | undefined;
}

export interface Outcomes<T = unknown> {
  /** For each subject, its outcome or its error. */
  readonly all: readonly unknown[];
  readonly changed: readonly T[];
}

/** Completes the declaration of a command whose `run` returns `changeEach`. */
export const EACH_OUTCOME = {
  json: ({ all }: Outcomes): unknown => all,
  verdict({ all, changed }: Outcomes): void {
    const failed = all.length - changed.length;
    if (failed > 0) throw new CliError(EXIT.failed, `${failed} of ${all.length} failed`);
  },
};

/** A failure does not stop the other subjects, which are just as urgent. @throws the error of a sole subject */
export async function changeEach<T, Found>(
  input: Input,
  subjects: readonly string[],
  { change, line, followUp }: Change<T, Found>,
): Promise<Outcomes<T>> {
  const all: unknown[] = [];
  const done: { readonly at: number; readonly subject: string; readonly outcome: T }[] = [];
  for (const subject of subjects) {
    try {
      const outcome = await asOperator(() => change(subject));
      done.push({ at: all.length, subject, outcome });
      all.push(outcome);
      await input.say(`${line(outcome, subject)}\n`).catch(continueIfOutputLost);
    } catch (error) {
      const report = failureReportOf(error);
      if (subjects.length === 1 || report === undefined) throw error;
      all.push({ subject, ...reportJson(report) });
      await complain(input, subject, formatReport(report));
    }
  }
  if (followUp !== undefined) {
    for (const { at, subject, outcome } of done) {
      all[at] = { ...outcome, [followUp.name]: await runFollowUp(input, followUp, outcome, subject) };
    }
  }
  return { all, changed: done.map(({ outcome }) => outcome) };
}

async function runFollowUp<T, Found>(
  input: Input,
  { name, ask, textOf, later }: FollowUp<T, Found>,
  outcome: T,
  subject: string,
): Promise<unknown> {
  try {
    const found = await asOperator(() => ask(outcome, subject));
    await input.say(`\n${textOf(found)}\n`);
    return found;
  } catch (error) {
    const report = failureReportOf(error);
    if (report === undefined) throw error;
    const why = printable(
      report.reason === undefined ? report.message : `${report.reason}: ${report.message}`,
    );
    await complain(
      input,
      subject,
      `succeeded, but the "${name}" query failed (${why}); try ${later(subject)}\n`,
    );
    return reportJson(report);
  }
}

async function complain({ context, flags }: Input, subject: string, text: string): Promise<void> {
  if (flags.json === true) return;
  await write(context.stderr, `${printable(subject)}: ${text}`).catch(continueIfOutputLost);
}
