/** Decides which former cluster members may have used a key version in ways that the brokers cannot count. */

import type { FormerLog } from '../../audit/query/queries.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { UncountedMember } from '../consumers/outstanding-ciphertexts.ts';

export interface FormerUses {
  list(): Promise<readonly FormerLog[]>;
  /** Returns the version's totals in each final log that has any, as JSON. */
  totals(key: string, version: number): readonly string[];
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
  return `the uses at the former member ${origin} are not counted: run ${lastmile`cluster final-log DIR --reason '…'`} with a copy of its audit log, or ${lastmile`cluster final-log --lost ${origin} --reason '…'`} if there is none`;
}
