/** Implements `lastmile audit query --also`, which merges entries or counts from several logs. */

import { type Gap, type Period, unreadGaps } from '../../../../audit/history/verdict.ts';
import type { Dimension } from '../../../../audit/query/dimensions.ts';
import type { Filter } from '../../../../audit/query/filter.ts';
import {
  formerMembersIn,
  mergeByTime,
  type NamedLog,
  unqueriedOrigins,
} from '../../../../audit/query/multi-log.ts';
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
  gapsOfLogs,
  gapsOfPeers,
  requireCompleteListing,
} from '../../../investigation/query/completeness.ts';
import { countsText, denialsNote, namedRows, rowsOf } from '../../../investigation/query/counts.ts';
import { CSV_HEADER, type EntryFormat, entryRecords } from '../../../investigation/query/entry-records.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { gapsOfFormerMembers, gapsOfMembers } from '../../../investigation/query/member-logs.ts';
import { coverageText, omittedLogsText } from '../../../investigation/query/open-log.ts';
import type { CliContext } from '../../../shared/context.ts';
import { csvRecord, json, printable, write } from '../../../shared/output.ts';

export interface QueryOutputFlags {
  readonly limit: number;
  readonly oldestFirst?: boolean;
  readonly all?: boolean;
  readonly countBy?: readonly Dimension[];
  readonly format: EntryFormat;
  readonly json?: boolean;
}

type Found = LoggedEntry & { readonly origin: string };

export async function printMergedEntries(
  { stdout, stderr }: CliContext,
  logs: readonly NamedLog[],
  filter: Filter,
  { format, limit, oldestFirst = false, ...flags }: QueryOutputFlags,
): Promise<void> {
  const last: Page[] = [];
  const sources = logs.map(async function* ({ origin, log }, i): AsyncGenerator<Found> {
    const pages = flags.all
      ? allPages(log, filter, { oldestFirst })
      : [await firstEntries(log, filter, { oldestFirst, limit, withTotal: true })];
    for await (const page of pages) {
      last[i] = page;
      for (const entry of page.entries) yield { ...entry, origin };
    }
  });
  const rows: Found[] = [];
  let shown = 0;
  if (format === 'csv') await write(stdout, `origin,${CSV_HEADER}`);
  for await (const found of mergeByTime(sources, oldestFirst)) {
    if (rows.length === MAX_LIMIT && flags.json !== true)
      await write(stdout, rowsText(rows.splice(0), format));
    rows.push(found);
    if (++shown === limit && !flags.all) break;
  }
  const total = flags.all ? shown : last.reduce((sum, page) => sum + page.total, 0);
  const isTotalExact = flags.all === true || last.every((page) => page.isTotalExact);
  const isFromStart = reachesLogStart(shown, { ...flags, limit, oldestFirst });
  const gaps = isFromStart ? await gapsOfLogs(logs, last, filter) : unreadGaps(logs[0]!.unread);
  const period = shownPeriod(shown, rows.at(-1), { ...flags, limit, oldestFirst });
  gaps.push(...(await gapsOfOtherLogs(logs, last, shown, { ...filter, ...period })));
  if (flags.json === true) {
    const entries = rows.map(({ origin, leafIndex, entry }) => ({ origin, leafIndex, entry }));
    await write(stdout, json({ entries, total, isTotalExact, ...coverageJson(logs, last), gaps }));
    return requireCompleteListing({ stderr }, gaps, shown);
  }
  if (rows.length > 0) await write(stdout, rowsText(rows, format));
  const more = shown < total || !isTotalExact ? ` of ${isTotalExact ? '' : 'at least '}${total}` : '';
  const next = more && `; use --all for the rest, or continue with --${oldestFirst ? 'since' : 'until'}`;
  await write(
    stderr,
    `${shown}${more} in ${logs.length} logs, ordered by timestamp${next}\n${coveragesText(logs, last)}`,
  );
  requireCompleteListing({ stderr }, gaps, shown);
}

function rowsText(rows: readonly Found[], format: EntryFormat): string {
  if (format === 'table') return entryTable(rows);
  if (format === 'ocsf') return rows.map((row) => entryRecords([row], format, row.origin)).join('');
  return rows
    .map(({ origin, ...logged }) =>
      format === 'csv'
        ? `${csvRecord([origin]).trimEnd()},${entryRecords([logged], format)}`
        : json({ origin, ...logged.entry }, 0),
    )
    .join('');
}

export async function printMergedCounts(
  { stdout, stderr }: CliContext,
  logs: readonly NamedLog[],
  filter: Filter,
  { countBy: by = [], format, ...flags }: QueryOutputFlags,
): Promise<void> {
  const each = await Promise.all(logs.map(({ log }) => countRequests(log, filter, by)));
  const rows = rowsOf(new GroupSums(each.flatMap(({ groups }) => groups)).list(), by, false);
  const total = each.reduce((sum, counts) => sum + counts.total, 0);
  const gaps = await gapsOfLogs(logs, each, filter);
  gaps.push(...(await gapsOfOtherLogs(logs, each, total, filter)));
  for (const { shortfall } of each) if (shortfall) gaps.push({ cause: 'unread', message: shortfall });
  if (flags.json === true)
    await write(stdout, json({ groups: namedRows(rows, by), total, ...coverageJson(logs, each), gaps }));
  else {
    await write(stdout, countsText(rows, by, { format, total, hasLeaves: false }));
    const parts = logs.map(({ origin }, i) => `${each[i]!.total} in ${printable(origin)}`);
    await write(stderr, `${total} in ${logs.length} logs: ${parts.join(', ')}\n${coveragesText(logs, each)}`);
    await write(stderr, denialsNote(rows));
  }
  requireCompleteListing({ stderr }, gaps, total);
}

/** Every answer needs the former members, and "no entries" all. With `controls`, `gapsOfLogs` names the present ones. */
async function gapsOfOtherLogs(
  logs: readonly NamedLog[],
  answers: readonly Coverage[],
  found: number,
  period: Period,
): Promise<Gap[]> {
  const otherOrigins = unqueriedOrigins(originsOf(logs), answers);
  const answer = { otherOrigins, ...formerMembersIn(answers) };
  if (found > 0) return await gapsOfFormerMembers(logs, answer, period);
  const present = logs[0]?.unread === undefined ? gapsOfPeers({ otherOrigins }) : [];
  return [...present, ...(await gapsOfMembers(logs, answer, period))];
}

/** False for a full page of the newest entries, which no earlier entry could change. */
export function reachesLogStart(
  shown: number,
  { limit, all, oldestFirst }: Pick<QueryOutputFlags, 'limit' | 'all' | 'oldestFirst'>,
): boolean {
  return all === true || oldestFirst === true || shown < limit;
}

/** Narrows the period for a full page of the newest entries, which starts at its `oldest` entry. */
export function shownPeriod(
  shown: number,
  oldest: LoggedEntry | undefined,
  flags: Parameters<typeof reachesLogStart>[1],
): { readonly since?: string } {
  if (oldest === undefined || reachesLogStart(shown, flags)) return {};
  return { since: oldest.entry.time };
}

const originsOf = (logs: readonly NamedLog[]): string[] => logs.map(({ origin }) => origin);

function coverageJson(logs: readonly NamedLog[], answers: readonly Coverage[]): object {
  return {
    logs: answers.map(({ logSize, prunedBefore, scoped }, i) => ({
      origin: logs[i]!.origin,
      logSize,
      prunedBefore,
      scoped,
    })),
    otherOrigins: unqueriedOrigins(originsOf(logs), answers),
  };
}

function coveragesText(logs: readonly NamedLog[], answers: readonly Coverage[]): string {
  const each = answers.map(({ scoped, prunedBefore }, i) =>
    coverageText({ scoped, prunedBefore }).replace(/^(?=.)/gm, () => `${printable(logs[i]!.origin)}: `),
  );
  return each.join('') + omittedLogsText(unqueriedOrigins(originsOf(logs), answers));
}
