/** Ends a command with exit code 5 when the audit log does not cover the period of its answer. */

import {
  findGaps,
  type Gap,
  type Period,
  WITH_ALSO,
  WITH_DIRECTORY,
} from '../../../audit/query/completeness.ts';
import type { Coverage, Questions } from '../../../audit/query/questions.ts';
import type { NamedLog } from '../../../audit/query/several.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { ASK_THE_ARCHIVE } from './asked-log.ts';

/** The gaps of an answer from one log. */
export async function gapsOfLog(
  log: Questions,
  answer: Coverage,
  period: Period,
  include: string = WITH_DIRECTORY,
): Promise<Gap[]> {
  return (await findGaps([{ origin: '', log }], [answer], period, include)).flat();
}

/** The gaps of an answer from several logs, each with its origin. */
export async function gapsOfLogs(
  logs: readonly NamedLog[],
  answers: readonly Coverage[],
  period: Period,
): Promise<Gap[]> {
  return (await findGaps(logs, answers, period, WITH_ALSO)).flatMap((gaps, i) =>
    gaps.map((gap) => ({ ...gap, message: `${logs[i]!.origin}: ${gap.message}` })),
  );
}

/** Call it after printing the answer. @throws CliError with exit code 5 if there is a gap */
export function requireComplete(gaps: readonly Gap[]): void {
  if (gaps.length === 0) return;
  const messages = new Set(gaps.map(({ message }) => message));
  throw new CliError(
    EXIT.incomplete,
    `the answer is incomplete: ${[...messages].join('; ')}`,
    gaps.some(({ cause }) => cause === 'pruned') ? { advice: ASK_THE_ARCHIVE } : {},
  );
}
