/** Decides whether a copy of a log has every entry that its broker wrote. */

import { lastmileLine } from '../../base/command-hint.ts';
import { advice, suggest, type Text } from '../../common/advice.ts';
import type { Entry } from '../entry/entry-format.ts';
import type { NamedLog } from '../query/multi-log.ts';
import type { FormerLog } from '../query/queries.ts';
import { intervalOf } from './log-gaps.ts';
import type { Gap } from './verdict.ts';

/**
 * Returns why the copy may lack entries, or undefined if it is complete. A former member's copy must verify, reach the
 * member's last heartbeat, and be closed or recorded as final.
 */
async function shortfallOf(
  copy: NamedLog,
  last: Entry | undefined,
  member: FormerLog | undefined,
): Promise<Text | undefined> {
  const name = `the copy of ${copy.origin || 'the log'}`;
  const endsEarly = `${name} ends at ${last?.time ?? 'its start'}: any later entries are missing`;
  const isClosed = last?.operation === 'log.close' && !copy.isBackup;
  if (member === undefined) return isClosed ? undefined : endsEarly;

  const { finalSize = 0, finalRoot, heartbeatSize = 0 } = member;
  const size = last === undefined ? 0 : last.leaf + 1;
  const record = suggest(lastmileLine`cluster final-log DIR --reason '…'`);
  // A broker that restarted and crashed may have published nothing since its last shutdown.
  const hasEnded = isClosed && !copy.omitted?.length;
  if (!finalRoot && !hasEnded) return advice`${endsEarly}. If it is that member's last copy, run ${record}`;
  if (size < finalSize) return `${endsEarly}, and its final log has ${finalSize} entries, not ${size}`;
  if (size < heartbeatSize) return `${endsEarly}, and its last heartbeat reported ${heartbeatSize} entries`;
  if (finalRoot && size > finalSize) {
    return advice`${name} is longer than the log recorded as final: run ${record} again`;
  }
  const difference = await differenceOf(copy, member);
  return difference && `${name} ${difference}`;
}

/**
 * Returns `shortfallOf` as a gap. It can be accepted only if the copy is a former member's,
 * verifies, and merely ends early.
 */
export async function gapOfCopy(
  copy: NamedLog,
  last: Entry | undefined,
  member: FormerLog | undefined,
): Promise<Gap | undefined> {
  const message = await shortfallOf(copy, last, member);
  if (message === undefined) return undefined;
  if (member === undefined || last === undefined) return { cause: 'unread', message };
  if (!(await isValidPrefix(copy, last.leaf + 1, member))) return { cause: 'unread', message };
  return { cause: 'unread', message, ...intervalOf(copy.origin, last.time, member.leftAt) };
}

async function isValidPrefix(
  { verifiedRootAt }: NamedLog,
  size: number,
  member: FormerLog,
): Promise<boolean> {
  const { finalSize = 0, finalRoot, heartbeatTreeSize = 0, heartbeatRoot } = member;
  if (finalRoot && size >= finalSize) return false;
  const root = await verifiedRootAt?.(Math.min(size, heartbeatTreeSize));
  if (root === undefined) return false;
  return !heartbeatRoot || size < heartbeatTreeSize || root === heartbeatRoot;
}

async function differenceOf({ verifiedRootAt }: NamedLog, member: FormerLog): Promise<string | undefined> {
  const { finalSize = 0, finalRoot, heartbeatTreeSize = 0, heartbeatRoot } = member;
  if (finalRoot) {
    return (await verifiedRootAt?.(finalSize)) === finalRoot
      ? undefined
      : 'differs from the log recorded as final';
  }
  if (verifiedRootAt === undefined) return undefined;
  const root = await verifiedRootAt(heartbeatTreeSize);
  if (root === undefined) return 'does not verify';
  if (heartbeatRoot && root !== heartbeatRoot) return 'differs from the log in its last heartbeat';
  return undefined;
}
