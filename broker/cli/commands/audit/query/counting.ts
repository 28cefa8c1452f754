/** Counts the entries of `lastmile audit query`. */

import { unreadGaps } from '../../../../audit/history/verdict.ts';
import type { Dimension } from '../../../../audit/query/dimensions.ts';
import type { Filter } from '../../../../audit/query/filter.ts';
import { type NamedLog, totalOf } from '../../../../audit/query/multi-log.ts';
import type { LeafRange } from '../../../../audit/query/queries.ts';
import { countRequests, GroupSums } from '../../../../audit/query/request-counts.ts';
import { excludedRepeats, mergedRepeats } from '../../../../evidence/query/merged-repeats.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { missingNames, namesToCheck, unknownNamesJson } from '../../../../evidence/query/unknown-names.ts';
import { countsText, namedRows, requestsNote, rowsOf } from '../../../investigation/query/counts.ts';
import { coverageText, incompleteSummary } from '../../../investigation/query/gap-output.ts';
import { unknownNamesText } from '../../../investigation/query/unknown-names-text.ts';
import { printable } from '../../../shared/output.ts';
import {
  entriesText,
  mergedCoverage,
  type QueryAnswer,
  type QueryFlags,
  questionOf,
  type WithOrigin,
} from './query-answer.ts';
import { usersSummary } from './users-summary.ts';

export async function countEntries(
  opened: OpenHistory,
  filter: Filter,
  flags: QueryFlags,
): Promise<QueryAnswer> {
  const { history } = opened;
  const isUsers = flags.users === true && flags.countBy === undefined;
  const by: readonly Dimension[] = isUsers ? ['workload', 'key'] : (flags.countBy ?? []);
  const range = { from: flags.fromLeaf, before: flags.before };
  const answer = await history.ask(
    (_log, logs) => countIn(logs, filter, by, range),
    ({ each }) => questionOf(flags, totalOf(each)),
  );
  const { each, groups, omissions } = answer.found;
  const total = totalOf(each);
  const gaps = [...answer.gaps, ...unreadGaps(each.flatMap(({ shortfall }) => shortfall || []))];
  const hasLeaves = !history.isMerged;
  const rows = rowsOf(groups, by, hasLeaves);
  const summary = hasLeaves && each[0] ? countSummary(each[0]) : mergedCountSummary(each);
  const hasOtherCondition = (range.from ?? range.before ?? flags.person) !== undefined;
  const asked = namesToCheck(filter, total);
  const unknown = await missingNames(opened, asked);
  // "No logged use" would be an all-clear. It is still the news about a name that callers asked for.
  const mistyped = unknown.filter(({ wasRequested, gaps }) => !wasRequested && gaps === undefined);
  const isAllMistyped = rows.length === 0 && asked.length > 0 && mistyped.length === asked.length;
  const users = (): string => (isAllMistyped ? '' : usersSummary(rows, filter, hasOtherCondition));
  return {
    output: () => countsText(rows, by, { format: flags.format, total, hasLeaves }),
    ...(isUsers && {
      brief: () => incompleteSummary(gaps, total) + users() + unknownNamesText(unknown),
    }),
    json: () => ({ groups: namedRows(rows, by), ...summary.fields, gaps, ...unknownNamesJson(unknown) }),
    footer: (isBrief) =>
      (isUsers && isBrief ? '' : summary.text + unknownNamesText(unknown)) +
      summary.coverage +
      requestsNote(groups),
    omissions,
    gaps,
    found: total,
    isScoped: each.some(({ scoped }) => scoped),
  };
}

async function countIn(
  logs: readonly NamedLog[],
  filter: Filter,
  by: readonly Dimension[],
  range: LeafRange,
) {
  const each = await Promise.all(
    logs.map(async ({ origin, log }) => ({ ...(await countRequests(log, filter, by, range)), origin })),
  );
  const groups = new GroupSums(each.flatMap((one) => one.groups)).list();
  const hasRefusals = groups.some(({ requests, allowed }) => requests > allowed);
  const omissions = await excludedRepeats(logs, filter, range, hasRefusals);
  // Groups show their repeats under `denied`, but a total alone does not.
  const { requests = 0, begun = 0 } = groups[0] ?? {};
  if (by.length === 0) omissions.push(...mergedRepeats(requests + begun - totalOf(each)));
  return { each, groups, omissions };
}

type Counted = WithOrigin<Awaited<ReturnType<typeof countRequests>>>;

function countSummary({ groups, shortfall: _shortfall, origin: _origin, start: _start, ...fields }: Counted) {
  const isOverlapping = groups.reduce((sum, { count }) => sum + count, 0) > fields.total;
  const overlap = isOverlapping ? '; an entry with several values counts under each' : '';
  const text = `${entriesText(fields.total)} in a log of ${fields.logSize}${overlap}\n`;
  return { fields, text, coverage: coverageText(fields) };
}

function mergedCountSummary(each: readonly Counted[]) {
  const total = totalOf(each);
  const parts = each.map((one) => `${one.total} in ${printable(one.origin)}`);
  const { fields, text } = mergedCoverage(each);
  return {
    fields: { total, ...fields },
    text: `${total} in ${each.length} logs: ${parts.join(', ')}\n`,
    coverage: text,
  };
}
