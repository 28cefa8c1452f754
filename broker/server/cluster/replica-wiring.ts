/** Connects freezes, audit entries, status and the control listener to the local replica of the cluster's state. */

import type { PolicySet } from '../../../policy/decision.ts';
import { clusterMiddleware } from '../../api/control/cluster/cluster-middleware.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import { SharedFreezes } from '../../state/cluster/shared-freezes.ts';
import { Freezes } from '../../state/freezes.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { FREEZES_SENT } from '../recovery/unsent-freezes.ts';
import { ClusterStatus } from '../status/cluster-status.ts';

interface Base {
  readonly store: StateStore;
  readonly cluster: Cluster | undefined;
  readonly audit: Pick<Sequencer, 'append'>;
  readonly log: Log;
}

interface Parts {
  readonly cluster: (Cluster & ClusterRepair) | undefined;
  readonly freshness: Freshness | undefined;
  readonly policy: { readonly current: PolicySet };
  readonly keyUse: { readonly callerValidator: CallerValidator };
  readonly notServing: () => readonly string[];
}

export function recordReplicaVersionInEntries(audit: Sequencer, cluster: Cluster | undefined): void {
  if (cluster !== undefined) audit.view = () => ({ version: cluster.version, ageMs: cluster.viewAgeMs() });
}

export async function openFreezes(
  opened: AsyncDisposableStack,
  { store, cluster, audit, log }: Base,
  writes: RestrictionWrites,
  wasHeldUp: boolean,
): Promise<Freezes> {
  if (cluster === undefined) return await Freezes.open(portOf(FreezeRows, store), writes);
  const onSent = (): void =>
    void audit
      .append({ kind: 'log', subject: 'lastmile', operation: FREEZES_SENT, decision: 'allow' })
      .catch((error: unknown) =>
        log('warn', 'cannot audit that freezes were replicated', { error: String(error) }),
      );
  return opened.use(new SharedFreezes(store, cluster, writes, { wasDelayed: wasHeldUp, onSent }));
}

export function openClusterStatus({
  cluster,
  freshness,
  policy,
  notServing,
}: Parts): ClusterStatus | undefined {
  if (cluster === undefined || freshness === undefined) return undefined;
  return new ClusterStatus({ cluster, freshness, policy: () => policy.current, notServing });
}

export function clusterHandlingOf(
  { cluster, freshness, policy, keyUse }: Parts,
  status: ClusterStatus | undefined,
): ReturnType<typeof clusterMiddleware> | undefined {
  if (cluster === undefined || freshness === undefined || status === undefined) return undefined;
  return clusterMiddleware({
    cluster,
    freshness,
    graceOf: (peer) => status.graceOf(peer),
    callerValidator: keyUse.callerValidator,
    hasRole: (spiffeId, method) => {
      const { effect, isMember } = policy.current.decideMethod({ spiffeId, method });
      return effect === 'allow' || isMember === true;
    },
  });
}
