/** Whether retention has taken a part of the period that a review is about. */

import { type Coverage, firstEntries, type Questions } from '../../../audit/question/questions.ts';
import { CliError, EXIT } from '../../shared/context.ts';

interface Beginning {
  /** Time of the oldest entry that the asker sees, RFC 3339; empty: none. Not of the few that retention keeps for good. */
  readonly logBegins: string;
  readonly isPeriodPruned: boolean;
}

/** To be asked after the review's own questions: retention may have gone on meanwhile. */
export async function beginningOf(
  log: Questions,
  since: string,
): Promise<Beginning & Pick<Coverage, 'prunedBefore'>> {
  const { prunedBefore } = await log.page({}, { limit: 1 });
  const [first] = (await firstEntries(log, {}, { from: prunedBefore, oldestFirst: true, limit: 1 })).entries;
  const logBegins = first?.entry.time ?? '';
  const isBeforePeriod = Date.parse(logBegins) < Date.parse(since);
  return { prunedBefore, logBegins, isPeriodPruned: prunedBefore > 0 && !isBeforePeriod };
}

/** @throws CliError with exit code 5 */
export function requireWholePeriod({ logBegins, isPeriodPruned }: Beginning): void {
  if (!isPeriodPruned) return;
  throw new CliError(
    EXIT.incomplete,
    `uses${logBegins && ` before ${logBegins}`} may have been pruned, and are not in this report`,
    { advice: 'give a later --since' },
  );
}
