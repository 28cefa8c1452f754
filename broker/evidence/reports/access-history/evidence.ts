/** Says how far the logs that were read can be trusted around a past time. */

import { sinceAfter } from '../../../audit/history/gap-advice.ts';
import type { History } from '../../../audit/history/history.ts';
import type { Gap } from '../../../audit/history/verdict.ts';
import { recordedMembers } from '../../../audit/query/cluster-members.ts';
import type { Logs } from '../log-records.ts';

/** A part of the access at some time that cannot be known. It cannot be accepted, so it has no interval. */
export interface Unknown extends Pick<Gap, 'cause' | 'message'> {
  readonly part: 'log' | 'policy' | 'administrators' | 'members' | 'freezes' | 'keys' | 'approvals';
}

export interface Evidence {
  readonly at: string;
  /** The time of the restore that began the log, or empty. A restore repeats the freezes, and changes the keys. */
  readonly restoredAt: string;
  /** The entries that are missing between that beginning and `at`. */
  readonly earlierGaps: readonly Gap[];
  /** From this time until `at`, no entry is missing. */
  readonly wholeSince: string;
  /** True if no entry is missing from `at` until now, so that whatever has no later entry was then as it is now. */
  readonly isWholeUntilNow: boolean;
}

export function unknown(
  part: Unknown['part'],
  message: Unknown['message'],
  gaps: readonly Gap[] = [],
): Unknown {
  const isPruned = gaps.some(({ cause }) => cause === 'pruned');
  return { part, cause: isPruned ? 'pruned' : 'unread', message };
}

/** @param isCurrent false if a restore has replaced the deployment since, or only a copy of its log was read */
export async function evidenceAround(
  history: History,
  logs: Logs,
  {
    at,
    restoredAt,
    isCurrent,
  }: { readonly at: string; readonly restoredAt: string; readonly isCurrent: boolean },
): Promise<Evidence> {
  const gapsIn = (since: string, until?: string) => history.gaps({ about: 'report', since, until });
  const earlierGaps = await gapsIn(restoredAt, at);
  const isWholeUntilNow = isCurrent && (await gapsIn(at)).length === 0;
  const evidence = { at, restoredAt, earlierGaps, isWholeUntilNow };
  if (earlierGaps.length === 0) return { ...evidence, wholeSince: restoredAt };
  const { former } = await recordedMembers(logs, {});
  const departures = [...former.values()]
    .filter(({ origin, leftAt }) => leftAt !== '' && !logs.some((one) => one.origin === origin))
    .map(({ origin, leftAt }) => ({ interval: { origin, since: leftAt, until: leftAt } }));
  const since = sinceAfter([...earlierGaps, ...departures]) ?? at;
  const isWhole = since < at && (await gapsIn(since, at)).length === 0;
  return { ...evidence, wholeSince: isWhole ? since : at };
}
