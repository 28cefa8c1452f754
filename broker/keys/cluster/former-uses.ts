/** Decides which former cluster members may have used a key version in ways that the brokers cannot count. */

import type { FormerLog } from '../../audit/query/queries.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { UncountedMember } from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';

export interface FormerUses {
  list(): Promise<readonly FormerLog[]>;
  /** Returns the version's totals in each final log that has any, as JSON. */
  totals(key: string, version: number): readonly string[];
}

/** A member that left before the version existed cannot have used it. */
export function uncountedMembers(
  former: readonly FormerLog[],
  { createdAt }: Pick<KeyVersion, 'createdAt'>,
): UncountedMember[] {
  return former.flatMap(({ origin, leftAt, hasNeverRun, finalRoot, completeSince = '', isLost }) => {
    if (hasNeverRun) return [];
    if (leftAt !== '' && leftAt < createdAt) return [];
    if (finalRoot && completeSince <= createdAt) return [];
    return { origin, isAwaited: !finalRoot && !isLost };
  });
}

export function uncountedReason({ origin, isAwaited }: UncountedMember): string {
  if (!isAwaited) return `the audit log of the former member ${origin} is lost, wholly or in part`;
  return `the uses at the former member ${origin} are not counted: run ${lastmile`cluster final-log DIR --reason '…'`} with a copy of its audit log, or ${lastmile`cluster final-log --lost ${origin} --reason '…'`} if there is none`;
}
