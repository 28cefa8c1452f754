/** Admin's methods for when a cluster's database and its brokers disagree, and that does not mend itself. */

import { Failure } from '../../common/errors/failure.ts';
import type { GoOnWithoutRequest__Output } from '../../proto/gen/lastmile/v1/GoOnWithoutRequest.ts';
import type { RewriteJournalRequest__Output } from '../../proto/gen/lastmile/v1/RewriteJournalRequest.ts';
import { bounded, type OperatorMethods, requireReason } from './operator-methods.ts';

export interface Repairs {
  /** @returns what counts as used up from now on @throws Failure CONFLICT, STATE_UNAVAILABLE */
  goOnWithout(
    origins: readonly string[],
    isNothingLost: boolean,
  ): Promise<{
    readonly voidApprovals: number;
    readonly spentRules: readonly string[];
    readonly frozenRules: readonly string[];
  }>;
  /** @returns the version that the database has from now on @throws Failure CONFLICT, STATE_UNAVAILABLE */
  rewriteJournal(): Promise<number>;
}

/** As `cluster.members` has at most. */
const MAX_ORIGINS = 32;

/** @param repairs undefined: this broker is alone */
export function serveRepairs(
  { serve, change, position }: OperatorMethods,
  repairs: Repairs | undefined,
): void {
  const ofCluster = (reason: string): Repairs => {
    requireReason(reason);
    if (repairs === undefined)
      throw new Failure('CONFLICT', 'this broker is alone: lastmile.yaml has no `cluster`');
    return repairs;
  };

  serve<GoOnWithoutRequest__Output>(
    'Admin',
    'GoOnWithout',
    async ({ origins, nothingLost, reason }, permission) => {
      const cluster = ofCluster(reason);
      if (origins.length > MAX_ORIGINS)
        throw new Failure('REQUEST_INVALID', `a cluster has at most ${MAX_ORIGINS} brokers`);
      const detail = { why: bounded(reason), without: bounded(origins.join(' ')), nothingLost };
      const { value, leafIndex } = await change(permission, detail, async (note) => {
        const usedUp = await cluster.goOnWithout(origins, nothingLost);
        const { voidApprovals, spentRules, frozenRules } = usedUp;
        // Counts: an entry drops a detail that is too long as a whole.
        note({ voidApprovals, spentRules: spentRules.length, frozenRules: frozenRules.length });
        return usedUp;
      });
      return { ...value, log: position(leafIndex) };
    },
  );

  serve<RewriteJournalRequest__Output>('Admin', 'RewriteJournal', async ({ reason }, permission) => {
    const cluster = ofCluster(reason);
    const { value, leafIndex } = await change(permission, { why: bounded(reason) }, async (note) => {
      const version = await cluster.rewriteJournal();
      note({ version });
      return version;
    });
    return { version: value, log: position(leafIndex) };
  });
}
