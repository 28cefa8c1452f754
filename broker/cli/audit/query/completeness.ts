/** Fails a command with exit code 5 if the audit log does not cover the queried period. */

import {
  findGaps,
  type Gap,
  type Period,
  WITH_ALSO,
  WITH_DIRECTORY,
  withOrigins,
} from '../../../audit/query/completeness.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import type { Coverage, LogQueries } from '../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { ARCHIVE_HINT } from './open-log.ts';

export async function gapsOfLog(
  log: LogQueries,
  answer: Coverage,
  period: Period,
  include: string = WITH_DIRECTORY,
): Promise<Gap[]> {
  return (await findGaps([{ origin: '', log }], [answer], period, include)).flat();
}

export async function gapsOfLogs(
  logs: readonly NamedLog[],
  answers: readonly Coverage[],
  period: Period,
): Promise<Gap[]> {
  return withOrigins(logs, await findGaps(logs, answers, period, WITH_ALSO));
}

/** Call this after printing the result. @throws CliError with exit code 5 if there is a gap */
export function requireComplete(gaps: readonly Gap[]): void {
  if (gaps.length === 0) return;
  const messages = new Set(gaps.map(({ message }) => message));
  throw new CliError(
    EXIT.incomplete,
    `the result is incomplete: ${[...messages].join('; ')}`,
    gaps.some(({ cause }) => cause === 'pruned') ? { advice: ARCHIVE_HINT } : {},
  );
}
