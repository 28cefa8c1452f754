/** Turns the start of one log into the gaps that it leaves in a period. */

import { commandName } from '../../base/command-hint.ts';
import { coveringGap, EARLIEST } from '../query/accepted-gaps.ts';
import { isPrunedIn } from '../query/log-start.ts';
import type { NamedLog } from '../query/multi-log.ts';
import {
  type AcceptedGap,
  firstEntries,
  type LogInterval,
  type LogStart,
  type Period,
} from '../query/queries.ts';
import type { Gap } from './verdict.ts';

/** A copy of the predecessor log that is part of the same answer. */
interface PredecessorCopy {
  readonly endsAt: string;
  /** Its broker stopped cleanly, and nothing indicates that it wrote further entries. */
  readonly isFinal: boolean;
}

/** The usual way to include another log. The typed command may lack `--also`. */
export const WITH_ALSO = `include it, as in ${commandName('audit query --also DIR')}`;

/** Returns the parts of `period` that the log lacks. `include` tells the user how to add a predecessor in `DIR`. */
export function gapsIn(start: LogStart, period: Period, include: string, copy?: PredecessorCopy): Gap[] {
  const gaps = [
    ...prunedGap(start, period),
    ...lostGaps(start, period),
    ...uncomparedGap(start, period),
    ...restoredGap(start, period, include, copy),
  ];
  return withAcceptances(gaps, start.acceptedGaps ?? [], period);
}

function prunedGap(start: LogStart, period: Period): Gap[] {
  if (!isPrunedIn(start, period)) return [];
  const { origin, prunedBefore, retainedSince, restoredAt } = start;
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

function uncomparedGap({ uncomparedUntil }: LogStart, { since = '' }: Period): Gap[] {
  if (!uncomparedUntil || since > uncomparedUntil) return [];
  const message = `entries before ${uncomparedUntil} may be missing, because the broker has not yet compared its log with its last heartbeat, which would show a reverted disk. Repeat the query once it has synchronised with its cluster`;
  return [{ cause: 'unread', message }];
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

export async function predecessorCopy(
  { log, isBackup }: NamedLog,
  { knownUntil = '' }: LogStart,
): Promise<PredecessorCopy> {
  const last = (await firstEntries(log, {}, { limit: 1 })).entries[0]?.entry;
  const endsAt = last?.time ?? '';
  const isClosed = last?.kind === 'log' && last.operation === 'log.close';
  return { endsAt, isFinal: isClosed && !isBackup && endsAt >= knownUntil };
}
