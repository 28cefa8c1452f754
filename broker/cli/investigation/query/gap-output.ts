/** Prints the gaps of an answer, and turns its verdict into the exit code. */

import { gapText } from '../../../audit/history/gap-advice.ts';
import { claimOf, type Gap, messagesOf, verdictOf } from '../../../audit/history/verdict.ts';
import type { Coverage } from '../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { ARCHIVE_ADVICE, gapAdvice } from '../../../evidence/query/gap-remedies.ts';
import type { CliContext } from '../../shared/context.ts';
import { paragraph } from '../../shared/layout.ts';
import { printable } from '../../shared/output.ts';

const ARCHIVE_HINT: string = String(ARCHIVE_ADVICE);

export function coverageText({ scoped, prunedBefore, otherOrigins = [] }: Omit<Coverage, 'logSize'>): string {
  return (
    (scoped ? 'your role can read only part of the log, and this result covers only that part\n' : '') +
    (prunedBefore > 0
      ? `entries before ${prunedBefore} were pruned and may be missing from this result\n${ARCHIVE_HINT}\n`
      : '') +
    omittedLogsText(otherOrigins)
  );
}

export function omittedLogsText(origins: readonly string[]): string {
  return origins.length === 0
    ? ''
    : `not included: the logs of ${printable(origins.join(', '))}, brokers of the same cluster\n`;
}

/** Returns the lines that open a text report, so that no conclusion stands above its caveat. */
export function incompleteText(gaps: readonly Gap[]): string {
  return gaps.map(({ message }) => `INCOMPLETE: ${printable(String(message))}\n`).join('');
}

/** Like `incompleteText`, for the summary of a listing with `found` rows. */
export function incompleteSummary(gaps: readonly Gap[], found: number): string {
  const { blocking } = verdictOf(gaps, claimOf(found));
  return blocking.map(({ message }) => paragraph('INCOMPLETE: ', message)).join('');
}

/**
 * For a negative conclusion, such as "none" or "unused". Call this after printing the result.
 * @throws CliError with exit code 5 if there is a gap, even an accepted one
 */
export function requireComplete(gaps: readonly Gap[], advise: typeof gapAdvice = gapAdvice): void {
  if (verdictOf(gaps, 'absence').status === 'complete') return;
  const lines = [...(gaps.some(({ cause }) => cause === 'pruned') ? [ARCHIVE_HINT] : []), ...advise(gaps)];
  throw new CliError(EXIT.incomplete, `the result is incomplete: ${messagesOf(gaps).join('; ')}`, {
    advice: lines,
  });
}

/**
 * For a listing, which concludes nothing from what it lacks: an accepted gap is only a note on standard error.
 * An empty listing means "none", so it needs a complete log. Call this after printing the result.
 * @param found the number of rows, or the total of a count
 * @throws CliError with exit code 5 if the verdict is `incomplete`
 */
export function requireCompleteListing(
  context: Pick<CliContext, 'stderr'>,
  gaps: readonly Gap[],
  found: number,
  advise: typeof gapAdvice = gapAdvice,
): void {
  const { blocking, noted } = verdictOf(gaps, claimOf(found));
  for (const note of new Set(noted.map(gapText).map(String))) {
    context.stderr.write(`note: ${printable(note)}\n`);
  }
  requireComplete(blocking, advise);
}
