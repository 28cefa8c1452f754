/** Implements the Admin RPCs that repair a cluster whose database and brokers have diverged. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, requireReason } from './operator-methods.ts';

export interface Repairs {
  /** Returns the approvals and rules that now count as exhausted. @throws Failure CONFLICT, STATE_UNAVAILABLE */
  goOnWithout(
    origins: readonly string[],
    isNothingLost: boolean,
  ): Promise<{
    readonly voidApprovals: number;
    readonly spentRules: readonly string[];
    readonly frozenRules: readonly string[];
    readonly spentPoolKeys?: number;
  }>;
  /** While the cluster waits for records, says what `goOnWithout` would exhaust. */
  alarms(): Promise<Alarm[]>;
  /** Returns the database's new version. @throws Failure CONFLICT, STATE_UNAVAILABLE */
  rewriteJournal(): Promise<number>;
}

/** The maximum length of `cluster.members`. */
const MAX_ORIGINS = 32;

/** @param repairs undefined on a standalone broker */
export function serveRepairs(
  { serve, change, position }: OperatorMethods,
  repairs: Repairs | undefined,
): void {
  const requireCluster = (reason: string): Repairs => {
    requireReason(reason);
    if (repairs === undefined) {
      throw new Failure('CONFLICT', 'this broker is standalone: lastmile.yaml has no `cluster`', {
        because: 'standalone',
      });
    }
    return repairs;
  };

  serve('Admin', 'GoOnWithout', async ({ origins, nothingLost, reason }, permission) => {
    const cluster = requireCluster(reason);
    if (origins.length > MAX_ORIGINS)
      throw new Failure('REQUEST_INVALID', `a cluster has at most ${MAX_ORIGINS} brokers`);
    const detail = {
      why: reason,
      without: truncateForAudit(origins.join(' ')),
      nothingLost,
    };
    const { value, leafIndex } = await change(permission, detail, async (note) => {
      const usedUp = await cluster.goOnWithout(origins, nothingLost);
      const { voidApprovals, spentRules, frozenRules } = usedUp;
      // Record only counts, because an audit entry drops an oversized detail entirely.
      note({ voidApprovals, spentRules: spentRules.length, frozenRules: frozenRules.length });
      return usedUp;
    });
    return { ...value, log: position(leafIndex) };
  });

  serve('Admin', 'RewriteJournal', async ({ reason }, permission) => {
    const cluster = requireCluster(reason);
    const { value, leafIndex } = await change(permission, { why: reason }, async (note) => {
      const version = await cluster.rewriteJournal();
      note({ version });
      return version;
    });
    return { version: value, log: position(leafIndex) };
  });
}
