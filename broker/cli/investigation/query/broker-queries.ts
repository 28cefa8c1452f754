/** Implements `LogQueries` for a running broker, using `Audit.Query` and `Audit.Count`. */

import { parseEntry } from '../../../audit/entry/entry-format.ts';
import { conditionsOf, type Filter } from '../../../audit/query/filter.ts';
import { formerMembersIn } from '../../../audit/query/multi-log.ts';
import type { LeafRange, LoggedEntry, LogQueries } from '../../../audit/query/queries.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { EntryFilter } from '../../../proto/gen/lastmile/v1/EntryFilter.ts';
import type { LoggedEntry__Output } from '../../../proto/gen/lastmile/v1/LoggedEntry.ts';
import type { QueryResponse__Output } from '../../../proto/gen/lastmile/v1/QueryResponse.ts';
import { positionText } from '../../shared/progress.ts';

export function brokerQueries(
  client: Pick<ControlClient, 'audit'>,
  onProgress?: (detail: string) => void,
): LogQueries {
  return {
    async page(filter, { limit = 0, oldestFirst = false, withTotal = false, ...range } = {}) {
      const answer = await client.audit('Query', {
        ...requestOf(filter, range),
        limit,
        oldestFirst,
        withTotal,
      });
      const { total, logSize, prunedBefore, scoped, continueFrom: from, continueBefore: before } = answer;
      if (total < answer.entries.length) {
        throw new CliError(EXIT.failed, 'the broker returned more entries than match the query');
      }
      const entries = answer.entries.map(loggedEntry);
      const rest = before === 0 ? undefined : { from, before };
      if (rest) onProgress?.(positionText(oldestFirst ? from : before, logSize));
      const coverage = { logSize, prunedBefore, scoped, ...othersOf(answer) };
      return { origin: answer.origin, entries, total, isTotalExact: answer.totalIsExact, rest, ...coverage };
    },
    async count(filter, by, range = {}) {
      const answer = await client.audit('Count', { ...requestOf(filter, range), by: [...by] });
      const { total, logSize, prunedBefore, scoped, continueBefore: before } = answer;
      // Copy the fields: decoded messages keep zero values on their prototype, where JSON and spreading miss them.
      const groups = answer.groups.map(({ values, count, firstAt, lastAt, firstLeaf, lastLeaf }) => ({
        values,
        count,
        firstAt,
        lastAt,
        firstLeaf,
        lastLeaf,
      }));
      const rest = before === 0 ? undefined : { from: range.from, before };
      if (rest) onProgress?.(positionText(before, logSize));
      return { groups, total, rest, logSize, prunedBefore, scoped, ...othersOf(answer) };
    },
  };
}

function othersOf({
  otherOrigins,
  formerMembers,
  start,
}: Pick<QueryResponse__Output, 'otherOrigins' | 'formerMembers' | 'start'>) {
  return {
    ...(otherOrigins.length > 0 && { otherOrigins }),
    ...formerMembersIn([{ formerMembers }]),
    ...(start && { start }),
  };
}

function requestOf(filter: Filter, { from = 0, before }: LeafRange) {
  // On the wire, `before: 0` means the end of the log, so express an empty range with a filter that matches nothing.
  return {
    filter: filterMessage(before === 0 ? { anyOf: [] } : filter),
    fromLeaf: from,
    before: before ?? 0,
  };
}

export function loggedEntry({ leafIndex, entry: bytes }: LoggedEntry__Output): LoggedEntry {
  return { leafIndex, bytes, entry: parseEntry(bytes) };
}

export function filterMessage(filter: Filter): EntryFilter {
  // On the wire, an empty `any_of` means no condition. Negate the empty filter to match nothing.
  if (filter.anyOf?.length === 0) return { noneOf: [{}] };
  return {
    conditions: conditionsOf(filter),
    since: filter.since ?? '',
    until: filter.until ?? '',
    allOf: (filter.allOf ?? []).map(filterMessage),
    anyOf: (filter.anyOf ?? []).map(filterMessage),
    noneOf: filter.not === undefined ? [] : [filterMessage(filter.not)],
  };
}
