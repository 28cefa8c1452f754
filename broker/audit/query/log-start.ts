/** Reads what a log records about its own history: a restore, pruning, losses and accepted gaps. */

import type { Entry } from '../entry/entry-format.ts';
import { acceptedGapsIn, widestGaps } from './accepted-gaps.ts';
import type { NamedLog } from './multi-log.ts';
import {
  type AcceptedGap,
  allEntries,
  type Coverage,
  firstEntries,
  type LogInterval,
  type LogLoss,
  type LogQueries,
  type LogStart,
  type Period,
} from './queries.ts';

/** Records that a broker started without its data, and what an operator decided about that. */
export const HISTORY_ENTRY = { kind: 'log', operation: 'log.history' } as const;

/** `restore` writes its entry among the first of a new log, and retention keeps it. */
const RESTORE_ENTRY_BEFORE = 256;
const MAX_HISTORY_ENTRIES = 100;

/**
 * Prefers the broker's response to a query, because the role's scope does not limit it.
 * @param losses those of an earlier call, which saves searching the whole log. The result then has no accepted gaps.
 */
export async function logStartOf(
  log: LogQueries,
  { start, prunedBefore = 0 }: Partial<Pick<Coverage, 'start' | 'prunedBefore'>>,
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

/** Returns every accepted gap that the logs know, oldest first. `acceptedGapId` identifies one across logs and restores. */
export async function acceptedGapsOf(logs: readonly Pick<NamedLog, 'log'>[]): Promise<AcceptedGap[]> {
  const all: AcceptedGap[] = [];
  for (const { log } of logs) {
    const { start } = await log.page({}, { before: 0, limit: 1 });
    all.push(...(start === undefined ? await acceptedGapsIn(log) : (start.acceptedGaps ?? [])));
  }
  return widestGaps(all);
}

export function acceptedGapId({ origin, since, until }: LogInterval): string {
  return `${origin} ${since} ${until}`;
}

export function isPrunedIn({ prunedBefore = 0, retainedSince }: LogStart, { since = '' }: Period): boolean {
  if (prunedBefore === 0) return false;
  return !retainedSince || since <= retainedSince;
}

/** Drops what cannot affect the entries from `leaf` on: a restore, and earlier pruning and losses. */
export function startFrom(start: LogStart, leaf: number | undefined): LogStart {
  if (leaf === undefined) return start;
  const { restoredAt: _restoredAt, prunedBefore = 0, ...rest } = start;
  const losses = (start.losses ?? []).filter((loss) => loss.leaf > leaf);
  // The pruned interval begins at the restore, and an acceptance names that time.
  return leaf < prunedBefore ? { ...start, losses } : { ...rest, losses };
}
