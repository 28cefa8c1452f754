/** Applies an operator's repair of the shared database, including its effects on approvals, budgets and guards. */

import type { Repairs } from '../../api/control/repair-service.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { countingOf, loaded, usingUp } from '../recovery/used-up.ts';

interface RepairParts {
  readonly cluster: Cluster & ClusterRepair;
  readonly store: StateStore;
  /** Returns the text of the active policy, or undefined if it is no longer stored. */
  readonly policyText: () => Promise<Uint8Array | undefined>;
}

export function repairsOf({ cluster, store, policyText }: RepairParts): Repairs {
  async function closing() {
    const text = await policyText();
    if (text === undefined)
      throw new Failure(
        'CONFLICT',
        'the text of the policy in force is not kept here, so its budgets and guards are not known: ask another broker',
      );
    return countingOf(loaded(text, 'the policy in force').rules);
  }

  return {
    async goOnWithout(origins, isNothingLost) {
      const counting = isNothingLost ? undefined : await closing();
      const listed = cluster.peers().map(({ origin }) => origin);
      const stranger = origins.find((origin) => !listed.includes(origin));
      if (stranger !== undefined)
        throw new Failure(
          'REQUEST_INVALID',
          `${stranger.slice(0, 255)} is none of the other brokers: ${listed.join(', ')}`,
        );
      // Check this now as well as at commit, so that the state read below includes all records of the remaining
      // brokers.
      const others = cluster.awaited().filter((origin) => !origins.includes(origin));
      if (others.length > 0)
        throw new Failure(
          'CONFLICT',
          `${others.join(', ')} is waited for too: start it, or name it with --without`,
        );
      const { calls, usedUp } =
        counting === undefined
          ? { calls: [], usedUp: { voidApprovals: 0, spentRules: [], frozenRules: [] } }
          : usingUp(store, counting, {
              ofApprovals: 'the cluster has gone on without a broker that may have used it',
              ofFreezes:
                'the cluster has gone on without a broker: its guards do not know what that one signed last',
              at: new Date().toISOString(),
            });
      await cluster.goOnWithout(origins, calls);
      return usedUp;
    },
    async rewriteJournal() {
      await cluster.rewriteJournal();
      return cluster.version;
    },
  };
}
