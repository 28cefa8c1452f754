/** Implements `lastmile audit query`, which lists or counts the entries that match a filter. */

import { type Command, Option } from 'commander';
import type { Gap } from '../../../../audit/history/verdict.ts';
import type { Filter } from '../../../../audit/query/filter.ts';
import { logsOf } from '../../../../audit/query/multi-log.ts';
import {
  allPages,
  type Coverage,
  DEFAULT_LIMIT,
  firstEntries,
  type LogQueries,
  type Page,
} from '../../../../audit/query/queries.ts';
import { countRequests } from '../../../../audit/query/request-counts.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { USED } from '../../../../incident/impact/log-snapshot.ts';
import { count, positiveInteger } from '../../../input/arguments.ts';
import { requireRange, timeOrAgo } from '../../../input/time.ts';
import { gapsOfLog, gapsOfPeers, requireCompleteListing } from '../../../investigation/query/completeness.ts';
import { countsText, denialsNote, namedRows, rowsOf } from '../../../investigation/query/counts.ts';
import { originIn } from '../../../investigation/query/dead-log.ts';
import {
  CSV_HEADER,
  type EntryFormat,
  entryRecords,
  formatOption,
} from '../../../investigation/query/entry-records.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import {
  dimensionList,
  filterFromOptions,
  spellingHint,
  withFilterOptions,
} from '../../../investigation/query/filter-options.ts';
import { gapsOfFormerMembers, gapsOfMembers } from '../../../investigation/query/member-logs.ts';
import { coverageText, withLogOptions, withQueryableLog } from '../../../investigation/query/open-log.ts';
import {
  alsoOption,
  type MultiLogFlags,
  readsSeveralLogs,
  withQueryableLogs,
} from '../../../investigation/query/several-logs.ts';
import type { CliContext } from '../../../shared/context.ts';
import { json, write } from '../../../shared/output.ts';
import { rejectUnusedOptions } from '../../../shared/unused-options.ts';
import {
  printMergedCounts,
  printMergedEntries,
  type QueryOutputFlags,
  reachesLogStart,
  shownPeriod,
} from './query-several.ts';

interface Flags extends MultiLogFlags, QueryOutputFlags {
  readonly since?: string;
  readonly until?: string;
  readonly before?: number;
  readonly fromLeaf?: number;
  readonly count?: boolean;
  readonly users?: boolean;
}

const EXAMPLES = `
Examples:
  lastmile audit query --key payments/jwt --decision deny --since 2h
  lastmile audit query --kind key-use --since 30d --count-by workload,key,rule
  lastmile audit query --key 'payments/*' --users --since 30d
  lastmile audit query --key payments/jwt --all --format csv
  lastmile audit query --since 1d --all --oldest-first --format ocsf
`;

export function addAuditQuery(audit: Command, context: CliContext): void {
  const command = audit
    .command('query')
    .summary('list or count entries')
    .alias('list')
    .description(
      'List matching audit entries, newest first, or count them. The total goes to standard error. Exit code 5 if the period starts before the log does.',
    )
    .option('--since <time>', 'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d', timeOrAgo)
    .option('--until <time>', 'end of the period, exclusive; same formats as --since', timeOrAgo)
    .option('--limit <n>', 'maximum number of entries to show', positiveInteger, DEFAULT_LIMIT)
    .addOption(
      new Option('--all', 'show all matching entries, for example to export them with --format').conflicts([
        'limit',
        'json',
      ]),
    )
    .option('--before <leaf>', 'show only entries before this leaf index', positiveInteger)
    .option('--from-leaf <leaf>', 'show only entries from this leaf index onwards', count)
    .option('--oldest-first', 'show the oldest entries first')
    .option('--count', 'print the exact count instead of the entries')
    .option(
      '--count-by <names>',
      'group counts by a comma-separated list of filter names, day, hour, encryption:NAME or claim:ISSUER:NAME',
      dimensionList,
    )
    .option(
      '--users',
      'show the users of a key: count only key uses that ran, by workload and key unless --count-by is given',
    )
    .addOption(formatOption('ocsf'))
    .addOption(alsoOption())
    .addHelpText('after', EXAMPLES)
    .action(async (given: Flags) => {
      const flags: Flags = given.users ? { countBy: ['workload', 'key'], ...given } : given;
      requireRange(flags);
      if (flags.before !== undefined && (flags.fromLeaf ?? 0) >= flags.before)
        throw new CliError(
          EXIT.usage,
          `--from-leaf ${flags.fromLeaf} must be less than --before ${flags.before}`,
        );
      const { since, until, users } = flags;
      const filter = { ...filterFromOptions(command), since, until, ...(users && { allOf: [USED] }) };
      const isCount = flags.count === true || flags.countBy !== undefined;
      if (isCount) rejectListingOptions(command, flags);
      if (readsSeveralLogs(context, flags)) {
        rejectUnusedOptions(
          command,
          ['before', 'fromLeaf'],
          'leaf indexes differ between logs, so use --since and --until, or select one broker with --control',
        );
        const print = isCount ? printMergedCounts : printMergedEntries;
        return await withQueryableLogs(context, flags, command, (logs) =>
          print(context, logs, filter, flags),
        );
      }
      await withQueryableLog(context, flags, command, (log) =>
        (isCount ? printCounts : printEntries)(context, log, filter, flags),
      );
    });
  withLogOptions(withFilterOptions(command), context);
}

function rejectListingOptions(command: Command, { format }: Flags): void {
  rejectUnusedOptions(command, ['limit', 'all', 'oldestFirst'], 'counts are always complete');
  if (format !== 'ocsf') return;
  throw new CliError(EXIT.usage, '--format ocsf applies to entries, not to counts', {
    advice: 'use --format jsonl or csv',
  });
}

/** A broker names its log in each page, but a copy does not. */
async function originOfCopy(context: CliContext, { directory, format }: Flags): Promise<string | undefined> {
  return directory === undefined || format !== 'ocsf' ? undefined : await originIn(context, directory);
}

function entriesOfPage({ entries, origin }: Page, format: EntryFormat, copied: string | undefined): string {
  return format === 'table' ? entryTable(entries) : entryRecords(entries, format, origin ?? copied);
}

async function printEntries(
  context: CliContext,
  log: LogQueries,
  filter: Filter,
  flags: Flags,
): Promise<void> {
  const { stdout, stderr } = context;
  const { format, limit, oldestFirst = false } = flags;
  const request = { from: flags.fromLeaf, before: flags.before, oldestFirst };
  const pages = flags.all
    ? allPages(log, filter, request)
    : [await firstEntries(log, filter, { ...request, limit, withTotal: true })];
  const copied = await originOfCopy(context, flags);
  let last: Page | undefined;
  let shown = 0;
  for await (const page of pages) {
    if (format === 'csv' && last === undefined) await write(stdout, CSV_HEADER);
    if (page.entries.length > 0 && flags.json !== true) {
      await write(stdout, entriesOfPage(page, format, copied));
    }
    shown += page.entries.length;
    last = page;
  }
  const gaps = reachesLogStart(shown, flags) ? await gapsOfQuery(log, last!, flags) : [];
  if (last !== undefined) {
    const period = shownPeriod(shown, last.entries.at(-1), flags);
    gaps.push(...(await gapsOfOtherLogs(log, last, shown, { ...flags, ...period })));
  }
  if (flags.json === true) await write(stdout, pageJson(last!, gaps));
  else await write(stderr, pageText(shown, last!, oldestFirst) + coverageText(last!));
  if (shown === 0 && flags.json !== true) await write(stderr, spellingHint(filter));
  requireCompleteListing({ stderr }, gaps, shown);
}

function pageJson(
  { entries, rest, origin: _origin, start: _start, ...numbers }: Page,
  gaps: readonly Gap[],
): string {
  return json({
    entries: entries.map(({ leafIndex, entry }) => ({ leafIndex, entry })),
    ...numbers,
    continueFrom: rest?.from ?? 0,
    continueBefore: rest?.before ?? 0,
    gaps,
  });
}

function pageText(shown: number, { total, isTotalExact, rest, logSize }: Page, oldestFirst: boolean): string {
  if (rest === undefined) return `${entriesText(shown)} and no more, in a log of ${logSize}\n`;
  const next = oldestFirst
    ? `newer entries, repeat with --from-leaf ${rest.from}`
    : `older entries, repeat with --before ${rest.before}`;
  const all = isTotalExact ? entriesText(total) : `at least ${entriesText(total)} (--count has the number)`;
  return `${shown} of ${all}, in a log of ${logSize}; for ${next}, or --all\n`;
}

function entriesText(count: number): string {
  return `${count} ${count === 1 ? 'entry' : 'entries'}`;
}

async function printCounts(
  { stdout, stderr }: CliContext,
  log: LogQueries,
  filter: Filter,
  flags: Flags,
): Promise<void> {
  const { countBy: by = [], format } = flags;
  const range = { from: flags.fromLeaf, before: flags.before };
  const answer = await countRequests(log, filter, by, range);
  const { groups, shortfall, start: _start, ...counts } = answer;
  const rows = rowsOf(groups, by);
  const gaps = await gapsOfQuery(log, answer, flags);
  gaps.push(...(await gapsOfOtherLogs(log, answer, counts.total, flags)));
  if (shortfall) gaps.push({ cause: 'unread', message: shortfall });
  if (flags.json === true) await write(stdout, json({ groups: namedRows(rows, by), ...counts, gaps }));
  else {
    await write(stdout, countsText(rows, by, { format, total: counts.total, hasLeaves: true }));
    const isOverlapping = rows.reduce((sum, row) => sum + row.count, 0) > counts.total;
    const overlap = isOverlapping ? '; an entry with several values counts under each' : '';
    await write(
      stderr,
      `${entriesText(counts.total)} in a log of ${counts.logSize}${overlap}\n${coverageText(counts)}${denialsNote(rows)}`,
    );
  }
  requireCompleteListing({ stderr }, gaps, counts.total);
}

/** Every answer needs the former members, and "no entries" all brokers, unless an address or a leaf index selects one. */
async function gapsOfOtherLogs(
  log: LogQueries,
  answer: Coverage,
  found: number,
  flags: Flags,
): Promise<Gap[]> {
  if ((flags.control ?? flags.fromLeaf ?? flags.before) !== undefined) return [];
  if (found > 0) return await gapsOfFormerMembers(logsOf(log), answer, flags);
  return [...gapsOfPeers(answer), ...(await gapsOfMembers(logsOf(log), answer, flags))];
}

/** Returns the query's gaps. With `--from-leaf`, only pruning matters, because the query excludes earlier logs. */
async function gapsOfQuery(log: LogQueries, answer: Coverage, flags: Flags): Promise<Gap[]> {
  const { fromLeaf } = flags;
  if (fromLeaf !== undefined && fromLeaf >= answer.prunedBefore) return [];
  const gaps = await gapsOfLog(log, answer, flags);
  return gaps.filter(({ cause }) => fromLeaf === undefined || cause === 'pruned');
}
