/** Extends an export that would end in a withheld entry, because only a later, shown entry proves that it is no key use. */

import type { LogHeads } from '../heads/log-heads.ts';
import { firstEntries, type LogQueries } from '../query/queries.ts';
import type { Commitment } from '../tlog/heads/commitment.ts';
import { lastUseAfter } from '../tlog/heads/last-use.ts';
import type { Disclosure } from './page-writer.ts';

/** Bounds the search for a workload that is denied all the time. Its export then extends to the present. */
const MAX_COMMITMENTS_TRIED = 32;

interface PlannedSection {
  readonly subject: string;
  /** The leaf index at which the section starts. */
  readonly from: number;
  /** The first commitment after the period. */
  readonly earliestEnd: Commitment;
}

/** Returns the commitment at which the section ends. @throws AuditError */
export async function sectionEnd(
  queries: LogQueries,
  heads: LogHeads,
  { subject, from, earliestEnd }: PlannedSection,
  { isShown, closingEntry }: Disclosure,
): Promise<Commitment> {
  if (closingEntry === undefined) return earliestEnd;

  const needsLaterEntry = async ({ leaf: before }: Commitment): Promise<boolean> => {
    const { entries } = await firstEntries(queries, { workload: subject }, { from, before, limit: 1 });
    const head = entries[0]?.entry;
    if (head === undefined || isShown(head)) return false;
    // No later entry can clear a possible use.
    return lastUseAfter(head, head.leaf) !== head.leaf;
  };
  const afterNextSuccess = async ({ leaf }: Commitment): Promise<Commitment | undefined> => {
    const successes = { workload: subject, decision: 'allow', reason: '' };
    const { entries } = await firstEntries(queries, successes, { from: leaf, oldestFirst: true, limit: 1 });
    const [next] = entries;
    return next && (await heads.atOrAfter(earliestEnd.time, next.leafIndex));
  };

  let end: Commitment | undefined = earliestEnd;
  for (let tried = 0; end !== undefined && tried < MAX_COMMITMENTS_TRIED; tried++) {
    if (!(await needsLaterEntry(end))) return end;
    end = await afterNextSuccess(end);
  }
  return await heads.commitAfter(closingEntry);
}
