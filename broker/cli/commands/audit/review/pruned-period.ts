/** Checks whether the audit log covers the period of a review. */

import type { Gap, Period } from '../../../../audit/history/verdict.ts';
import { type Coverage, firstEntries, type LogQueries } from '../../../../audit/query/queries.ts';
import { gapsOfLog } from '../../../investigation/query/completeness.ts';

interface Beginning extends Pick<Coverage, 'prunedBefore'> {
  /** RFC 3339 time of the oldest visible entry, or empty. Ignores entries that retention keeps in a pruned range. */
  readonly logBegins: string;
  readonly isPeriodPruned: boolean;
  readonly gaps: readonly Gap[];
}

/** Call it after the review's own queries, because retention may have pruned more meanwhile. */
export async function periodCoverage(log: LogQueries, period: Period): Promise<Beginning> {
  const coverage = await log.page({}, { limit: 1 });
  const { prunedBefore } = coverage;
  const [first] = (await firstEntries(log, {}, { from: prunedBefore, oldestFirst: true, limit: 1 })).entries;
  const gaps = await gapsOfLog(log, coverage, period);
  const isPeriodPruned = gaps.some(({ cause }) => cause === 'pruned');
  return { prunedBefore, logBegins: first?.entry.time ?? '', isPeriodPruned, gaps };
}
