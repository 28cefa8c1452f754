/** `lastmile audit query`: entries by any of their dimensions, page by page or all, and their counts. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import type { Dimension } from '../../../audit/question/dimensions.ts';
import type { Filter } from '../../../audit/question/filter.ts';
import {
  allPages,
  type Counts,
  countAll,
  DEFAULT_LIMIT,
  firstEntries,
  MAX_LIMIT,
  type Page,
  type Questions,
} from '../../../audit/question/questions.ts';
import { count, positiveInteger } from '../../input/arguments.ts';
import { moment, requireRange } from '../../input/moment.ts';
import { type CliContext, CliError, EXIT } from '../../shared/context.ts';
import { refuseGiven } from '../../shared/dropped.ts';
import { csvRecord, json, table, write } from '../../shared/output.ts';
import { askLog, coverageText, withLogOptions } from './asked-log.ts';
import { CSV_HEADER, entryRecords, type Format, formatOption } from './entry-records.ts';
import { entryTable } from './entry-table.ts';
import { dimensionList, givenFilter, withFilterOptions } from './filter-options.ts';
import {
  headingOf,
  inOrderShown,
  namedGroups,
  printCountsOfAll,
  printEntriesOfAll,
  type ShownFlags,
} from './query-several.ts';
import { alsoOption, askLogs, type SeveralFlags } from './several-logs.ts';

interface Flags extends SeveralFlags, ShownFlags {
  readonly since?: string;
  readonly until?: string;
  readonly before?: number;
  readonly fromLeaf?: number;
  readonly count?: boolean;
}

const EXAMPLES = `
Examples:
  lastmile audit query --key payments/jwt --decision deny --since 2h
  lastmile audit query --kind key-use --since 30d --count-by workload,key,rule
  lastmile audit query --key payments/jwt --all --format csv
`;

export function addAuditQuery(audit: Command, context: CliContext): void {
  const command = audit
    .command('query')
    .alias('list')
    .description('Entries, newest first, or their counts. How many there are is said on standard error.')
    .option('--since <time>', 'RFC 3339 with its offset, or how long ago: 15m, 2h, 7d', moment)
    .option('--until <time>', 'likewise', moment)
    .option('--limit <n>', `1 to ${MAX_LIMIT}`, pageSize, DEFAULT_LIMIT)
    .addOption(new Option('--all', 'every page, for an export with --format').conflicts(['limit', 'json']))
    .option('--before <leaf>', 'only entries before this one', positiveInteger)
    .option('--from-leaf <leaf>', 'only entries from this one on', count)
    .option('--oldest-first', 'in the order of the log')
    .option('--count', 'the exact number instead of the entries')
    .option(
      '--count-by <names>',
      'numbers by the names of any filters, day, hour or claim:ISSUER:NAME, with commas between',
      dimensionList,
    )
    .addOption(formatOption())
    .addOption(alsoOption())
    .addHelpText('after', EXAMPLES)
    .action(async (flags: Flags) => {
      requireRange(flags);
      if (flags.before !== undefined && (flags.fromLeaf ?? 0) >= flags.before)
        throw new CliError(EXIT.usage, `no entry lies from ${flags.fromLeaf} on and before ${flags.before}`);
      const filter = { ...givenFilter(command), since: flags.since, until: flags.until };
      const isCount = flags.count === true || flags.countBy !== undefined;
      if (isCount) refuseGiven(command, ['limit', 'all', 'oldestFirst'], 'counts are always complete');
      if (flags.also.length > 0) {
        refuseGiven(
          command,
          ['before', 'fromLeaf'],
          'each log has its own leaves, and --since and --until hold for all',
        );
        const print = isCount ? printCountsOfAll : printEntriesOfAll;
        return await askLogs(context, flags, command, (logs) => print(context, logs, filter, flags));
      }
      await askLog(context, flags, command, (log) =>
        (isCount ? printCounts : printEntries)(context, log, filter, flags),
      );
    });
  withFilterOptions(withLogOptions(command, context));
}

function pageSize(text: string): number {
  const size = positiveInteger(text);
  if (size > MAX_LIMIT)
    throw new InvalidArgumentError(`Give 1 to ${MAX_LIMIT}; --before or --all has the rest.`);
  return size;
}

async function printEntries(
  { stdout, stderr }: CliContext,
  log: Questions,
  filter: Filter,
  flags: Flags,
): Promise<void> {
  const { format, limit, oldestFirst = false } = flags;
  const request = { from: flags.fromLeaf, before: flags.before, oldestFirst };
  const pages = flags.all
    ? allPages(log, filter, request)
    : [await firstEntries(log, filter, { ...request, limit, withTotal: true })];
  let last: Page | undefined;
  let shown = 0;
  for await (const page of pages) {
    if (flags.json === true) return await write(stdout, pageJson(page));
    if (format === 'csv' && last === undefined) await write(stdout, CSV_HEADER);
    if (page.entries.length > 0)
      await write(stdout, format === 'table' ? entryTable(page.entries) : entryRecords(page.entries, format));
    shown += page.entries.length;
    last = page;
  }
  await write(stderr, pageText(shown, last!, oldestFirst) + coverageText(last!));
}

function pageJson({ entries, rest, origin: _, ...numbers }: Page): string {
  return json({
    entries: entries.map(({ leafIndex, entry }) => ({ leafIndex, entry })),
    ...numbers,
    continueFrom: rest?.from ?? 0,
    continueBefore: rest?.before ?? 0,
  });
}

/** How many there are, and how to go on: an empty table, or a full one, says neither. */
function pageText(shown: number, { total, isTotalExact, rest, logSize }: Page, oldestFirst: boolean): string {
  if (rest === undefined) return `${entriesText(shown)} and no more, in a log of ${logSize}\n`;
  const next = oldestFirst
    ? `newer ones the same with --from-leaf ${rest.from}`
    : `older ones the same with --before ${rest.before}`;
  const all = isTotalExact ? entriesText(total) : `at least ${entriesText(total)} (--count has the number)`;
  return `${shown} of ${all}, in a log of ${logSize}; for ${next}, or --all\n`;
}

function entriesText(count: number): string {
  return `${count} ${count === 1 ? 'entry' : 'entries'}`;
}

async function printCounts(
  { stdout, stderr }: CliContext,
  log: Questions,
  filter: Filter,
  flags: Flags,
): Promise<void> {
  const { countBy: by = [], format } = flags;
  const found = await countAll(log, filter, by, { from: flags.fromLeaf, before: flags.before });
  const counts = { ...found, groups: inOrderShown(found.groups, by) };
  if (flags.json === true)
    return await write(stdout, json({ ...counts, groups: namedGroups(counts.groups, by) }));
  await write(stdout, countsText(counts, by, format));
  const isOverlapping = counts.groups.reduce((sum, group) => sum + group.count, 0) > counts.total;
  const overlap = isOverlapping ? '; one with several values counts under each' : '';
  await write(
    stderr,
    `${entriesText(counts.total)} in a log of ${counts.logSize}${overlap}\n${coverageText(counts)}`,
  );
}

function countsText(counts: Counts, by: readonly Dimension[], format: Format): string {
  if (format === 'jsonl')
    return namedGroups(counts.groups, by)
      .map((group) => json(group, 0))
      .join('');
  const rows = counts.groups.map(({ values, count, firstAt, lastAt, lastLeaf }) => [
    ...values,
    count,
    firstAt,
    lastAt,
    lastLeaf,
  ]);
  if (format === 'csv')
    return [[...by, 'count', 'firstAt', 'lastAt', 'lastLeaf'], ...rows].map(csvRecord).join('');
  if (by.length === 0) return `${counts.total}\n`;
  const head = [...by.map(headingOf), 'ENTRIES', 'FIRST', 'LAST', 'LAST LEAF'];
  return table(
    head,
    rows.map((row) => row.map((cell) => (cell === '' ? '-' : cell))),
  );
}
