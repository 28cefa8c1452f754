/** Searches one broker's audit log for a secret version's last read, and for the events that can excuse a read. */

import { z } from 'zod';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { firstEntries } from '../../audit/query/queries.ts';
import type { EntryFilter } from '../../audit/reader/durable-entries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { CLOCK_SLACK_MS, type ScheduleClock } from '../../common/schedule-clock.ts';
import { READ_OPERATIONS } from '../cluster/usage-format.ts';
import type { KeyVersion } from '../key-catalog.ts';

/** How long a read counts as recent. */
export const RECENT_MS = 30 * 86_400_000;
/** How many entries before the recent ones are searched too, so that an older read can be shown. */
const OLDER_ENTRIES = 1_000_000;

const POSITION = z.object({ origin: z.string(), leaf: z.number(), at: z.string() });
/** `latest` and `earliest` bound the true time, in Unix milliseconds. They differ from `at` if the clock is in doubt. */
const READ = POSITION.extend({ workload: z.string(), operation: z.string(), latest: z.number() });
const MILESTONE = POSITION.extend({ earliest: z.number() });
export const LOGGED_READS = z.object({
  read: READ.optional(),
  rewrap: MILESTONE.optional(),
  deactivation: MILESTONE.optional(),
  /** Of the version's successor. */
  activation: MILESTONE.optional(),
});

export type Read = z.infer<typeof READ>;
export type Milestone = z.infer<typeof MILESTONE>;
/** The last entry of each kind in one log. */
export type LoggedReads = z.infer<typeof LOGGED_READS>;

export interface ReadSources {
  readonly reader: Pick<LogReader, 'origin' | 'queryPage' | 'queries'>;
  readonly clock: Pick<ScheduleClock, 'now' | 'uncertaintyMs' | 'earliestNow'>;
}

/** True if the version's output cannot be checked with a public key, and so is lost with the version. */
export function isSecret({ purpose }: Pick<KeyVersion, 'purpose'>): boolean {
  return purpose !== 'sign';
}

/**
 * The cost does not grow with the log's age: the index's rollups find the changes of state, and only the end of the log
 * is searched for uses.
 * @throws errors from the audit log
 */
export async function searchReads(
  sources: ReadSources,
  { name: key, version }: KeyVersion,
  successor: KeyVersion | undefined,
  signal: AbortSignal,
): Promise<LoggedReads> {
  const succeeded = { key, decision: 'allow', performed: 'yes', reason: '' };
  const firstRecent = await firstSince(sources, dateOf(sources.clock.earliestNow() - RECENT_MS), 0, signal);
  // A range of leaves, unlike a period, includes the entries that a slow clock dated.
  const from = Math.max(0, (firstRecent?.leaf ?? 0) - OLDER_ENTRIES);
  const uses = { ...succeeded, kind: 'key-use', version, from };
  const changeOf = (changed: number, operation: string): EntryFilter => ({
    ...succeeded,
    kind: 'method',
    operation,
    isVisible: ({ detail }) => detail?.['version'] === changed,
  });
  const rewraps: EntryFilter = {
    ...uses,
    operation: 're-encrypt',
    // The index also lists the re-encryptions to this version.
    isVisible: ({ inputs }) => inputs?.['pinned'] === version,
  };
  const reads: EntryFilter = {
    ...uses,
    operation: READ_OPERATIONS,
    isVisible: ({ detail }) => detail?.['valid'] !== false,
  };
  const last = (filter: EntryFilter) => lastMilestone(sources, filter, signal);
  return {
    activation: successor && (await last(changeOf(successor.version, 'Admin.ActivateKeyVersion'))),
    deactivation: await last(changeOf(version, 'Admin.DeactivateKeyVersion')),
    rewrap: await last(rewraps),
    // Search for it last, so that it includes the reads during the other searches.
    read: await lastRead(sources, reads, signal),
  };
}

/** Returns the match with the highest leaf index, whatever its date. */
export async function lastEntry(
  reader: Pick<LogReader, 'queryPage'>,
  filter: EntryFilter,
  signal: AbortSignal,
): Promise<Entry | undefined> {
  let { before } = filter;
  do {
    const page = await reader.queryPage({ ...filter, limit: 1, before }, signal);
    const [found] = page.entries;
    if (found !== undefined) return found.entry;
    before = page.continueBefore;
  } while (before !== undefined);
  return undefined;
}

async function lastMilestone(
  { reader, clock }: ReadSources,
  filter: EntryFilter,
  signal: AbortSignal,
): Promise<Milestone | undefined> {
  const entry = await lastEntry(reader, filter, signal);
  if (entry === undefined) return undefined;
  const time = Date.parse(entry.time);
  const position = { origin: reader.origin, leaf: entry.leaf, at: entry.time };
  const older = await lastEntry(reader, { until: dateOf(time - CLOCK_SLACK_MS) }, signal);
  // The clock was set back afterwards, so it may have been fast.
  if (older !== undefined && older.leaf > entry.leaf) return { ...position, earliest: 0 };
  return { ...position, earliest: Math.max(0, time - clock.uncertaintyMs()) };
}

async function lastRead(
  sources: ReadSources,
  filter: EntryFilter,
  signal: AbortSignal,
): Promise<Read | undefined> {
  const { reader, clock } = sources;
  const entry = await lastEntry(reader, filter, signal);
  if (entry === undefined) return undefined;
  const { leaf, time: at, subject: workload, operation } = entry;
  const bound = (await latestTimeOf(sources, entry, signal)) + clock.uncertaintyMs();
  // JSON has no Infinity.
  const latest = Math.min(bound, Number.MAX_SAFE_INTEGER);
  return { origin: reader.origin, leaf, at, workload, operation, latest };
}

/** If the clock was set back before the entry, returns when the log's dates had caught up again. */
async function latestTimeOf(
  sources: ReadSources,
  { leaf, time }: Entry,
  signal: AbortSignal,
): Promise<number> {
  const { reader, clock } = sources;
  // Dates in the future are left out, or one start with a fast clock would put every later read in doubt.
  const period = { since: dateOf(Date.parse(time) + CLOCK_SLACK_MS), until: dateOf(clock.now() + 1) };
  const newer = await lastEntry(reader, { ...period, before: leaf }, signal);
  if (newer === undefined) return Date.parse(time);
  const caughtUp = await firstSince(sources, newer.time, leaf, signal);
  return caughtUp === undefined ? clock.now() : Date.parse(caughtUp.time);
}

async function firstSince(
  { reader }: ReadSources,
  since: string,
  from: number,
  signal: AbortSignal,
): Promise<Entry | undefined> {
  const page = await firstEntries(
    reader.queries({ signal }),
    { since },
    { from, oldestFirst: true, limit: 1 },
  );
  return page.entries[0]?.entry;
}

function dateOf(time: number): string {
  return new Date(Math.max(0, time)).toISOString();
}
