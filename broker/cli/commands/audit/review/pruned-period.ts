/** Checks whether the audit log covers the period of a review. */

import type { History, Question } from '../../../../audit/history/history.ts';
import type { Gap } from '../../../../audit/history/verdict.ts';
import { type Coverage, firstEntries, type LogQueries } from '../../../../audit/query/queries.ts';

interface Beginning extends Pick<Coverage, 'prunedBefore'> {
  /** RFC 3339 time of the oldest visible entry, or empty. Ignores entries that retention keeps in a pruned range. */
  readonly logBegins: string;
  readonly isPeriodPruned: boolean;
  readonly gaps: readonly Gap[];
}

/** Runs a review, and adds where the log begins and what it lacks. */
export async function reviewPeriod<T>(
  history: History,
  question: Question,
  review: (log: LogQueries) => Promise<T>,
): Promise<T & Beginning> {
  const { found, gaps } = await history.ask(async (log) => {
    const result = await review(log);
    const { prunedBefore } = await log.page({}, { limit: 1 });
    const { entries } = await firstEntries(log, {}, { from: prunedBefore, oldestFirst: true, limit: 1 });
    return { ...result, prunedBefore, logBegins: entries[0]?.entry.time ?? '' };
  }, question);
  return { ...found, isPeriodPruned: gaps.some(({ cause }) => cause === 'pruned'), gaps };
}
