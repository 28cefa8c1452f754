/** Fails a command with exit code 5 if the audit log does not cover the queried period. */

import { type Gap, type Period, unreadGaps, verdictOf } from '../../../audit/history/verdict.ts';
import { findGaps, WITH_ALSO, withOrigins } from '../../../audit/query/completeness.ts';
import { gapAdvice, gapText } from '../../../audit/query/gap-advice.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import type { Coverage, LogQueries } from '../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { ARCHIVE_HINT } from './open-log.ts';

export async function gapsOfLog(log: LogQueries, answer: Coverage, period: Period): Promise<Gap[]> {
  return (await findGaps([{ origin: '', log }], [answer], period, WITH_ALSO)).flat();
}

export async function gapsOfLogs(
  logs: readonly NamedLog[],
  answers: readonly Coverage[],
  period: Period,
): Promise<Gap[]> {
  return withOrigins(logs, await findGaps(logs, answers, period, WITH_ALSO));
}

/** Returns a gap for the cluster's other brokers. A conclusion such as "unused" needs their logs too. */
export function gapsOfPeers({ otherOrigins = [] }: Pick<Coverage, 'otherOrigins'>): Gap[] {
  if (otherOrigins.length === 0) return [];
  return unreadGaps([
    `the cluster's other brokers were not read (${otherOrigins.join(', ')}): list all in the client profile's \`controls\`, and omit --control`,
  ]);
}

/** Returns the lines that open a text report, so that no conclusion stands above its caveat. */
export function incompleteText(gaps: readonly Gap[]): string {
  return gaps.map(({ message }) => `INCOMPLETE: ${printable(message)}\n`).join('');
}

/**
 * For a negative conclusion, such as "none" or "unused". Call this after printing the result.
 * @throws CliError with exit code 5 if there is a gap, even an accepted one
 */
export function requireComplete(gaps: readonly Gap[], advise: typeof gapAdvice = gapAdvice): void {
  if (gaps.length === 0) return;
  const messages = new Set(gaps.map(({ message }) => message));
  const advice = [...(gaps.some(({ cause }) => cause === 'pruned') ? [ARCHIVE_HINT] : []), ...advise(gaps)];
  throw new CliError(
    EXIT.incomplete,
    `the result is incomplete: ${[...messages].join('; ')}`,
    advice.length > 0 ? { advice: advice.join('\n') } : {},
  );
}

/**
 * For a listing, which concludes nothing from what it lacks: an accepted gap is only a note on standard error.
 * An empty listing means "none", so it needs a complete log. Call this after printing the result.
 * @param found the number of rows, or the total of a count
 * @throws CliError with exit code 5 if `blockingGaps` returns any
 */
export function requireCompleteListing(
  context: Pick<CliContext, 'stderr'>,
  gaps: readonly Gap[],
  found: number,
  advise: typeof gapAdvice = gapAdvice,
): void {
  const blocking = blockingGaps(gaps, found);
  const notes = gaps.filter((gap) => !blocking.includes(gap)).map(gapText);
  for (const note of new Set(notes)) context.stderr.write(`note: ${printable(note)}\n`);
  requireComplete(blocking, advise);
}

/** Returns the gaps that make a listing of `found` rows incomplete. */
export function blockingGaps(gaps: readonly Gap[], found: number): readonly Gap[] {
  return verdictOf(gaps, found === 0 ? 'absence' : 'listing').blocking;
}
