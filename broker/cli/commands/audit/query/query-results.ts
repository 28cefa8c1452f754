/** Lists or counts the entries of `lastmile audit query`. Only the layout differs between one log and several. */

import type { History, Question } from '../../../../audit/history/history.ts';
import { unreadGaps } from '../../../../audit/history/verdict.ts';
import type { Dimension } from '../../../../audit/query/dimensions.ts';
import type { Filter } from '../../../../audit/query/filter.ts';
import { mergeByTime, type NamedLog, totalOf, unqueriedOrigins } from '../../../../audit/query/multi-log.ts';
import {
  allPages,
  type Coverage,
  firstEntries,
  type LoggedEntry,
  MAX_LIMIT,
  type Page,
} from '../../../../audit/query/queries.ts';
import { countRequests, GroupSums } from '../../../../audit/query/request-counts.ts';
import {
  countsText,
  denialsNote,
  namedRows,
  repeatsNote,
  rowsOf,
} from '../../../investigation/query/counts.ts';
import { CSV_HEADER, type EntryFormat, entryRecords } from '../../../investigation/query/entry-records.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { spellingHint } from '../../../investigation/query/filter-options.ts';
import {
  coverageText,
  omittedLogsText,
  requireCompleteListing,
} from '../../../investigation/query/gap-output.ts';
import { type HistoryFlags, selectsOneBroker } from '../../../investigation/query/open-history.ts';
import type { CliContext } from '../../../shared/context.ts';
import { csvRecord, json, printable, write } from '../../../shared/output.ts';

export interface QueryFlags extends HistoryFlags {
  readonly since?: string;
  readonly until?: string;
  readonly before?: number;
  readonly fromLeaf?: number;
  readonly limit: number;
  readonly oldestFirst?: boolean;
  readonly all?: boolean;
  readonly countBy?: readonly Dimension[];
  readonly format: EntryFormat;
}

type WithOrigin<T> = T & { readonly origin: string };
type Row = WithOrigin<LoggedEntry>;

interface Listing {
  /** The entries that are not printed yet. */
  readonly rows: Row[];
  /** The last page of each log. */
  readonly pages: WithOrigin<Page>[];
  shown: number;
}

export async function printEntries(
  { stdout, stderr }: CliContext,
  history: History,
  filter: Filter,
  flags: QueryFlags,
): Promise<void> {
  const { isMerged } = history;
  const { format } = flags;
  let header = format === 'csv' ? `${isMerged ? 'origin,' : ''}${CSV_HEADER}` : '';
  async function print(rows: readonly Row[]): Promise<void> {
    await write(stdout, header + rowsText(rows, format, isMerged));
    header = '';
  }
  const answer = await history.ask(
    (_log, logs) => listEntries(logs, filter, flags, print),
    (listing) => ({ ...questionOf(flags, listing.shown), since: shownSince(listing, flags) }),
  );
  const { rows, pages, shown } = answer.found;
  const { gaps } = answer;
  const page = isMerged ? undefined : pages[0];
  const summary = page ? pageSummary(answer.found, page, flags) : mergedSummary(answer.found, flags);
  if (flags.json === true) await write(stdout, json({ ...summary.fields, gaps }));
  else {
    await print(rows);
    await write(stderr, summary.text + (shown === 0 ? spellingHint(filter) : ''));
  }
  requireCompleteListing({ stderr }, gaps, shown);
}

/** Passes full batches to `print`, so that `--all` needs little memory. */
async function listEntries(
  logs: readonly NamedLog[],
  filter: Filter,
  flags: QueryFlags,
  print: (rows: readonly Row[]) => Promise<void>,
): Promise<Listing> {
  const { limit, oldestFirst = false } = flags;
  const request = { from: flags.fromLeaf, before: flags.before, oldestFirst };
  const listing: Listing = { rows: [], pages: [], shown: 0 };
  const sources = logs.map(async function* (one, i): AsyncGenerator<Row> {
    const pages = flags.all
      ? allPages(one.log, filter, request)
      : [await firstEntries(one.log, filter, { ...request, limit, withTotal: true })];
    for await (const page of pages) {
      const origin = one.origin || (page.origin ?? '');
      listing.pages[i] = { ...page, origin };
      for (const entry of page.entries) yield { ...entry, origin };
    }
  });
  for await (const row of mergeByTime(sources, oldestFirst)) {
    if (flags.all && listing.rows.length === MAX_LIMIT) await print(listing.rows.splice(0));
    listing.rows.push(row);
    listing.shown += 1;
    if (listing.shown === limit && !flags.all) break;
  }
  return listing;
}

function rowsText(rows: readonly Row[], format: EntryFormat, isMerged: boolean): string {
  if (rows.length === 0) return '';
  if (format === 'table') return entryTable(isMerged ? rows : rows.map(({ origin: _origin, ...row }) => row));
  const records = rows.map(({ origin, ...logged }) => {
    if (!isMerged || format === 'ocsf') return entryRecords([logged], format, origin);
    if (format === 'csv') return `${csvRecord([origin]).trimEnd()},${entryRecords([logged], format)}`;
    return json({ origin, ...logged.entry }, 0);
  });
  return records.join('');
}

function pageSummary({ rows, shown }: Listing, page: Page, { oldestFirst = false }: QueryFlags) {
  const { entries: _entries, origin: _origin, start: _start, rest, ...numbers } = page;
  const entries = rows.map(({ leafIndex, entry }) => ({ leafIndex, entry }));
  return {
    fields: { entries, ...numbers, continueFrom: rest?.from ?? 0, continueBefore: rest?.before ?? 0 },
    text: pageText(shown, page, oldestFirst) + coverageText(page),
  };
}

function pageText(shown: number, { total, isTotalExact, rest, logSize }: Page, oldestFirst: boolean): string {
  if (rest === undefined) return `${entriesText(shown)} and no more, in a log of ${logSize}\n`;
  const next = oldestFirst
    ? `newer entries, repeat with --from-leaf ${rest.from}`
    : `older entries, repeat with --before ${rest.before}`;
  const all = isTotalExact ? entriesText(total) : `at least ${entriesText(total)} (--count has the number)`;
  return `${shown} of ${all}, in a log of ${logSize}; for ${next}, or --all\n`;
}

function mergedSummary({ rows, pages, shown }: Listing, { all, oldestFirst }: QueryFlags) {
  const total = all ? shown : totalOf(pages);
  const isTotalExact = all === true || pages.every((page) => page.isTotalExact);
  const entries = rows.map(({ origin, leafIndex, entry }) => ({ origin, leafIndex, entry }));
  const bound = isTotalExact ? '' : 'at least ';
  const more = shown < total || !isTotalExact ? ` of ${bound}${total}` : '';
  const next = more && `; use --all for the rest, or continue with --${oldestFirst ? 'since' : 'until'}`;
  const coverage = mergedCoverage(pages);
  return {
    fields: { entries, total, isTotalExact, ...coverage.fields },
    text: `${shown}${more} in ${pages.length} logs, ordered by timestamp${next}\n${coverage.text}`,
  };
}

export async function printCounts(
  { stdout, stderr }: CliContext,
  history: History,
  filter: Filter,
  flags: QueryFlags,
): Promise<void> {
  const { countBy: by = [], format } = flags;
  const range = { from: flags.fromLeaf, before: flags.before };
  const count = async ({ origin, log }: NamedLog) => ({
    ...(await countRequests(log, filter, by, range)),
    origin,
  });
  const answer = await history.ask(
    (_log, logs) => Promise.all(logs.map(count)),
    (each) => questionOf(flags, totalOf(each)),
  );
  const each = answer.found;
  const total = totalOf(each);
  const shortfalls = unreadGaps(each.flatMap(({ shortfall }) => shortfall || []));
  const gaps = [...answer.gaps, ...shortfalls];
  const hasLeaves = !history.isMerged;
  const rows = rowsOf(new GroupSums(each.flatMap(({ groups }) => groups)).list(), by, hasLeaves);
  const summary = hasLeaves && each[0] ? countSummary(each[0]) : mergedCountSummary(each);
  if (flags.json === true) {
    await write(stdout, json({ groups: namedRows(rows, by), ...summary.fields, gaps }));
  } else {
    await write(stdout, countsText(rows, by, { format, total, hasLeaves }));
    await write(stderr, summary.text + denialsNote(rows) + repeatsNote(rows, filter));
  }
  requireCompleteListing({ stderr }, gaps, total);
}

type Counted = WithOrigin<Awaited<ReturnType<typeof countRequests>>>;

function countSummary({ groups, shortfall: _shortfall, origin: _origin, start: _start, ...fields }: Counted) {
  const isOverlapping = groups.reduce((sum, { count }) => sum + count, 0) > fields.total;
  const overlap = isOverlapping ? '; an entry with several values counts under each' : '';
  const text = `${entriesText(fields.total)} in a log of ${fields.logSize}${overlap}\n${coverageText(fields)}`;
  return { fields, text };
}

function mergedCountSummary(each: readonly Counted[]) {
  const total = totalOf(each);
  const parts = each.map((one) => `${one.total} in ${printable(one.origin)}`);
  const { fields, text } = mergedCoverage(each);
  return {
    fields: { total, ...fields },
    text: `${total} in ${each.length} logs: ${parts.join(', ')}\n${text}`,
  };
}

function mergedCoverage(answers: readonly WithOrigin<Coverage>[]) {
  const logs = answers.map(({ origin, logSize, prunedBefore, scoped }) => ({
    origin,
    logSize,
    prunedBefore,
    scoped,
  }));
  const origins = logs.map(({ origin }) => origin);
  const otherOrigins = unqueriedOrigins(origins, answers);
  const each = logs.map((one) => coverageText(one).replace(/^(?=.)/gm, () => `${printable(one.origin)}: `));
  return { fields: { logs, otherOrigins }, text: each.join('') + omittedLogsText(otherOrigins) };
}

/** "No entries" needs all brokers, unless an address or a leaf index selects one. */
function questionOf(flags: QueryFlags, found: number): Question {
  const { since, until, fromLeaf, before } = flags;
  const isOneLog = selectsOneBroker(flags) || (fromLeaf ?? before) !== undefined;
  if (isOneLog) return { about: 'selected-logs', since, until, fromLeaf };
  return { about: found > 0 ? 'matches' : 'visible-entries', since, until };
}

/** Only entries that are newer than its oldest one could change a full page of the newest entries. */
function shownSince({ rows, shown }: Listing, { since, limit, all, oldestFirst }: QueryFlags) {
  const oldest = rows.at(-1);
  if (all || oldestFirst || shown < limit || oldest === undefined) return since;
  return new Date(Date.parse(oldest.entry.time) + 1).toJSON() ?? since;
}

function entriesText(count: number): string {
  return `${count} ${count === 1 ? 'entry' : 'entries'}`;
}
