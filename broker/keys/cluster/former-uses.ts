/** Decides which former cluster members may have used a key version in ways that the brokers cannot count. */

import type { FormerLog } from '../../audit/query/queries.ts';
import { lastmile } from '../../base/command-hint.ts';
import { type Blocker, problemText } from '../blockers/blocker.ts';
import type { UncountedMember } from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { parseFinalTotals, READ_OPERATIONS, type ReadGap } from './usage-format.ts';

/** The longest `cluster.grace`. A member without the database serves for that long, unaware of any change. */
export const MAX_GRACE_MS: number = 7 * 86_400_000;

export interface FormerUses {
  list(): Promise<readonly FormerLog[]>;
  /** Returns the version's totals in each final log that has any, as JSON. `origin` selects one log. */
  totals(key: string, version: number, origin?: string): readonly string[];
}

/** For a broker that is in no cluster and was never restored. */
export const NO_FORMER_MEMBERS: FormerUses = { list: async () => [], totals: () => [] };

/** A final log's totals name no reader, but they show until when the version can have been read. */
export async function formerReadGaps(former: FormerUses, { name, version }: KeyVersion): Promise<ReadGap[]> {
  const members = (await former.list()).filter(({ hasNeverRun }) => !hasNeverRun);
  return members.flatMap((member) => readGapsOf(member, former.totals(name, version, member.origin)));
}

function readGapsOf(
  { origin, leftAt, finalRoot, completeSince, isLost }: FormerLog,
  totals: readonly string[],
): ReadGap[] {
  const unread = { id: origin, reason: uncountedReason({ origin, isAwaited: !finalRoot && !isLost }) };
  if (!finalRoot) return [{ ...unread, until: leftAt }];
  const uses = totals.flatMap((text) => parseFinalTotals(text).uses);
  const reads = uses.filter(({ operation }) => READ_OPERATIONS.includes(operation));
  const gaps = reads.map(({ operation, pinnedAt }) => {
    const until = lastPossibleRead(operation, pinnedAt, leftAt);
    const reason = `the former member ${origin} served reads of it, possibly until ${until || 'now'}`;
    return { id: origin, reason, until };
  });
  return completeSince ? [...gaps, { ...unread, until: completeSince }] : gaps;
}

function lastPossibleRead(operation: string, pinnedAt: string, leftAt: string): string {
  // A ciphertext always names its version, but a MAC need not.
  if (operation === 'verify-mac' || pinnedAt === '') return leftAt;
  if (leftAt === '') return pinnedAt;
  // One start with a fast clock leaves its date in the totals permanently.
  const stoppedAt = new Date(Date.parse(leftAt) + MAX_GRACE_MS).toISOString();
  return stoppedAt < pinnedAt ? stoppedAt : pinnedAt;
}

/** Returns the members that may have uncounted uses from `since` on. An empty string stands for all time. */
export function uncountedMembers(former: readonly FormerLog[], since: string): UncountedMember[] {
  return former.flatMap(({ origin, leftAt, hasNeverRun, finalRoot, completeSince = '', isLost }) => {
    if (hasNeverRun) return [];
    if (leftAt !== '' && leftAt < since) return [];
    if (finalRoot && completeSince <= since) return [];
    return { origin, isAwaited: !finalRoot && !isLost };
  });
}

export function uncountedReason({ origin, isAwaited }: UncountedMember): string {
  if (!isAwaited) return `the audit log of the former member ${origin} is lost, wholly or in part`;
  return problemText(finalLogBlocker(origin));
}

export function finalLogBlocker(origin: string): Blocker {
  return {
    id: 'key-change-awaits-final-log',
    origin,
    fact: `the uses at the former member ${origin} are not counted`,
    advice: `: run ${lastmile`cluster final-log DIR --reason '…'`} with a copy of its audit log, or ${lastmile`cluster final-log --lost ${origin} --reason '…'`} if there is none`,
  };
}
