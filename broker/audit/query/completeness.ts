/** Decides whether an audit log covers the period of a query. Every command that answers from the log uses `gapsIn`. */

import type { Entry } from '../entry/entry-format.ts';
import { type Gap, type Period, unreadGaps } from '../history/verdict.ts';
import { acceptedGapsIn, coveringGap, EARLIEST, widestGaps } from './accepted-gaps.ts';
import { logsOf, type NamedLog } from './multi-log.ts';
import {
  type AcceptedGap,
  allEntries,
  type Coverage,
  firstEntries,
  type LogInterval,
  type LogLoss,
  type LogQueries,
  type LogStart,
} from './queries.ts';

/** A copy of the predecessor log that is part of the same answer. */
interface PredecessorCopy {
  readonly endsAt: string;
  /** Its broker stopped cleanly, and nothing indicates that it wrote further entries. */
  readonly isFinal: boolean;
}

/** How to include a predecessor log, for commands that take `--also`. */
export const WITH_ALSO = 'add --also DIR';

/** Records that a broker started without its data, and what an operator decided about that. */
export const HISTORY_ENTRY = { kind: 'log', operation: 'log.history' } as const;

/** `restore` writes its entry among the first of a new log, and retention keeps it. */
const RESTORE_ENTRY_BEFORE = 256;
const MAX_HISTORY_ENTRIES = 100;

/** Returns the parts of `period` that the log lacks. `include` tells the user how to add a predecessor in `DIR`. */
export function gapsIn(start: LogStart, period: Period, include: string, copy?: PredecessorCopy): Gap[] {
  const gaps = [
    ...prunedGap(start, period),
    ...lostGaps(start, period),
    ...restoredGap(start, period, include, copy),
  ];
  return withAcceptances(gaps, start.acceptedGaps ?? [], period);
}

function prunedGap(
  { origin, prunedBefore = 0, retainedSince, restoredAt }: LogStart,
  { since = '' }: Period,
): Gap[] {
  if (prunedBefore === 0) return [];
  if (retainedSince && since > retainedSince) return [];
  const message = `entries before #${prunedBefore}${retainedSince ? ` (${retainedSince})` : ''} were pruned, and the period reaches back to them`;
  return [{ cause: 'pruned', message, ...intervalOf(origin, restoredAt, retainedSince) }];
}

function lostGaps({ origin, losses = [] }: LogStart, { since = '', until }: Period): Gap[] {
  return losses
    .filter((loss) => since <= loss.until && (!until || until > loss.since))
    .map((loss) => ({
      cause: 'lost',
      message: `entries ${loss.since && `from ${loss.since} `}until ${loss.until} may be lost, because #${loss.leaf} records a missing, truncated or changed log. Look in another copy of the log, or in a sink's export`,
      ...intervalOf(origin, loss.since, loss.until),
    }));
}

/** The missing entries are the predecessor's, so an acceptance names that log. */
function restoredGap(
  { origin, restoredAt, predecessor }: LogStart,
  { since = '', until }: Period,
  include: string,
  copy: PredecessorCopy | undefined,
): Gap[] {
  if (!restoredAt || since >= restoredAt) return [];
  const name = predecessor ? `the predecessor log ${predecessor}` : 'the predecessor log';
  const interval = intervalOf(origin && predecessor, copy?.endsAt, restoredAt);
  if (copy === undefined) {
    const message = `this log was created by a restore and covers only the time from ${restoredAt}. Earlier entries are in ${name}: ${include}, where DIR is its newest copy, such as BACKUP/log`;
    return [{ cause: 'restored', message, ...interval }];
  }
  if (copy.isFinal || (until && until <= copy.endsAt)) return [];
  const message = `the copy of ${name} ends at ${copy.endsAt}, and the restore was at ${restoredAt}: entries written in between are missing. Use a newer copy, or look in a sink's export`;
  return [{ cause: 'restored', message, ...interval }];
}

/** Returns no interval unless the log and the end are known. Orders the ends, because a clock may have been set back. */
export function intervalOf(
  origin: string | undefined,
  from: string | undefined,
  to: string | undefined,
): Pick<Gap, 'interval'> {
  if (!origin || !to) return {};
  const since = from || EARLIEST;
  return { interval: since <= to ? { origin, since, until: to } : { origin, since: to, until: since } };
}

/** Marks each gap whose part within `period` is covered by `accepted`. */
export function withAcceptances(
  gaps: readonly Gap[],
  accepted: readonly AcceptedGap[],
  period: Period,
): Gap[] {
  return gaps.map((gap) => {
    const covering = gap.interval && coveringGap(partWithin(gap.interval, period), accepted);
    if (covering === undefined) return gap;
    const { by, at, leaf, reason } = covering;
    return { ...gap, accepted: { by, at, leaf, reason } };
  });
}

function partWithin({ origin, since, until }: LogInterval, period: Period): LogInterval {
  return {
    origin,
    since: period.since && period.since > since ? period.since : since,
    until: period.until && period.until < until ? period.until : until,
  };
}

/** Like `withAcceptances`, with what any of `logs` knows. Makes no query unless a gap could be accepted. */
export async function withAcceptancesOf(
  logs: readonly Pick<NamedLog, 'log'>[],
  gaps: readonly Gap[],
  period: Period,
): Promise<Gap[]> {
  if (!gaps.some(({ interval, accepted }) => interval && !accepted)) return [...gaps];
  return withAcceptances(gaps, await acceptedGapsOf(logs), period);
}

/** Returns the gaps of each queried log. A log's predecessor counts as included if it is among `logs`. */
export async function findGaps(
  logs: readonly NamedLog[],
  answers: readonly Coverage[],
  period: Period,
  include: string,
): Promise<Gap[][]> {
  const gaps: Gap[][] = [];
  const accepted: AcceptedGap[] = [];
  for (const [i, { log, unread = [] }] of logs.entries()) {
    const parts = logsOf(log);
    if (parts[0]!.log !== log) {
      const pages = await Promise.all(parts.map((part) => part.log.page({}, { before: 0, limit: 1 })));
      gaps.push(withOrigins(parts, await findGaps(parts, pages, period, include)));
      continue;
    }
    const start = await logStartOf(log, answers[i]!);
    accepted.push(...(start.acceptedGaps ?? []));
    const named = start.predecessor ? logs.find(({ origin }) => origin === start.predecessor) : undefined;
    gaps.push(gapsIn(start, period, include, named && (await predecessorCopy(named, start))));
    gaps[i]!.push(...unreadGaps(unread));
  }
  // A copy of a predecessor or of a former member's log does not know what was accepted later.
  return gaps.map((own) => withAcceptances(own, accepted, period));
}

/** Returns every accepted gap that the logs know, oldest first. `acceptedGapId` identifies one across logs and restores. */
export async function acceptedGapsOf(logs: readonly Pick<NamedLog, 'log'>[]): Promise<AcceptedGap[]> {
  const all: AcceptedGap[] = [];
  for (const { log } of logs.flatMap((one) => logsOf(one.log))) {
    const { start } = await log.page({}, { before: 0, limit: 1 });
    all.push(...(start === undefined ? await acceptedGapsIn(log) : (start.acceptedGaps ?? [])));
  }
  return widestGaps(all);
}

export function acceptedGapId({ origin, since, until }: LogInterval): string {
  return `${origin} ${since} ${until}`;
}

/** Flattens the result of `findGaps`, and names the log that has each gap. */
export function withOrigins(logs: readonly NamedLog[], gaps: readonly Gap[][]): Gap[] {
  return logs.flatMap(({ origin }, i) =>
    gaps[i]!.map((gap) => (gap.cause === 'unread' ? gap : { ...gap, message: `${origin}: ${gap.message}` })),
  );
}

async function predecessorCopy(
  { log, isBackup }: NamedLog,
  { knownUntil = '' }: LogStart,
): Promise<PredecessorCopy> {
  const last = (await firstEntries(log, {}, { limit: 1 })).entries[0]?.entry;
  const endsAt = last?.time ?? '';
  const isClosed = last?.kind === 'log' && last.operation === 'log.close';
  return { endsAt, isFinal: isClosed && !isBackup && endsAt >= knownUntil };
}

/**
 * Prefers the broker's response to a query, because the role's scope does not limit it.
 * @param losses those of an earlier call, which saves searching the whole log. The result then has no accepted gaps.
 */
export async function logStartOf(
  log: LogQueries,
  { start, prunedBefore }: Pick<Coverage, 'start' | 'prunedBefore'>,
  losses?: readonly LogLoss[],
): Promise<LogStart> {
  if (start !== undefined) return start;
  const restore = { kind: 'log', operation: 'log.restore' };
  const [first] = (await firstEntries(log, restore, { before: RESTORE_ENTRY_BEFORE, limit: 1 })).entries;
  const known = {
    ...(log.origin && { origin: log.origin }),
    ...(first && restoreIn(first.entry)),
    ...(losses ? { losses } : { losses: await lossesIn(log), acceptedGaps: await acceptedGapsIn(log) }),
  };
  if (prunedBefore === 0) return known;
  const [oldest] = (await firstEntries(log, {}, { from: prunedBefore, oldestFirst: true, limit: 1 })).entries;
  return { ...known, prunedBefore, retainedSince: oldest?.entry.time ?? '' };
}

async function lossesIn(log: LogQueries): Promise<LogLoss[]> {
  const history = await firstEntries(log, HISTORY_ENTRY, { oldestFirst: true, limit: MAX_HISTORY_ENTRIES });
  const losses = history.entries.reduce<LogLoss[]>(
    (before, { entry }) => lostHistoryAfter(before, entry),
    [],
  );
  for await (const { entry } of allEntries(log, { kind: 'log', operation: 'log.accept' })) {
    if (!acceptsLoss(entry)) continue;
    // Skips `log` entries, because `audit accept` itself writes `log.open` first.
    const [previous] = (await firstEntries(log, { not: { kind: 'log' } }, { before: entry.leaf, limit: 1 }))
      .entries;
    // A reverted member's entry names the period, because the member may have served before it learned of the loss.
    const { lostSince = previous?.entry.time ?? '', lostUntil = '' } = entry.detail ?? {};
    const [, until = entry.time] = [entry.time, String(lostUntil)].sort();
    losses.push({ leaf: entry.leaf, since: String(lostSince), until });
  }
  return losses;
}

export function acceptsLoss({ kind, operation, detail }: Partial<Entry>): boolean {
  if (kind !== 'log' || operation !== 'log.accept') return false;
  // If only the policy was in dispute, the log has every entry that was signed.
  return !detail?.['policy'] || detail['policy'] !== detail['finding'];
}

export function restoreIn({ kind, operation, time, detail }: Partial<Entry>): LogStart | undefined {
  if (kind !== 'log' || operation !== 'log.restore' || time === undefined) return undefined;
  const { predecessor, knownUntil } = (detail ?? {}) as Record<string, Record<string, unknown> | undefined>;
  return {
    restoredAt: time,
    predecessor: String(predecessor?.['origin'] ?? ''),
    knownUntil: String(knownUntil?.['time'] ?? ''),
  };
}

/** Follows entries, oldest first. All time before the first `log.history` is lost, unless an operator says that nothing is. */
export function lostHistoryAfter(
  before: LogLoss[],
  { kind, operation, leaf = 0, time = '', detail }: Partial<Entry>,
): LogLoss[] {
  if (kind !== HISTORY_ENTRY.kind || operation !== HISTORY_ENTRY.operation) return before;
  if (detail?.['history'] === 'nothing-lost') return [];
  return before.length > 0 ? before : [{ leaf, since: '', until: time }];
}
