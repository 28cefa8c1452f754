/** Lets the counts that a broker makes of its own log run on a copy of a log. */

import type { LeafRange, LogQueries } from '../query/queries.ts';
import type { EntryFilter, EntryPage } from './durable-entries.ts';

/** Provides `LogReader.queryPage` for a range of `log`. */
export function pagesOf(
  log: LogQueries,
  range: LeafRange = {},
): { queryPage(filter: EntryFilter): Promise<EntryPage> } {
  return {
    async queryPage({ limit, from = range.from, before = range.before, isVisible = () => true, ...filter }) {
      const { entries, rest } = await log.page(filter, { from, before, limit });
      return { entries: entries.filter(({ entry }) => isVisible(entry)), continueBefore: rest?.before };
    },
  };
}
