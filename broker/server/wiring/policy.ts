/** Opens the active policy and supplies its dependencies. */

import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { perTokenKeysIn } from '../../keys/public-keys.ts';
import { announceCapabilities } from '../../state/capabilities/members.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { asPort, portOf } from '../../state/sqlite/port.ts';
import { ActivationRows } from '../../state/tables/activation-rows.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { PolicyCursorRows } from '../../state/tables/policy-cursor-rows.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ClusterPolicy } from '../policy/cluster/cluster-policy.ts';
import { CountKeeper } from '../policy/count-keeper.ts';
import { PolicyHistory } from '../policy/history.ts';
import { type CompiledPolicy, PolicyHolder, type SharedStart } from '../policy/policy-holder.ts';
import { RecoveryHold } from '../policy/recovery-hold.ts';
import type { TlsReloader } from '../reload/tls-reloader.ts';
import type { EmergencyUses } from './emergency-uses.ts';
import { evidenceSources } from './evidence-sources.ts';
import { loadClusterCode } from './optional-features.ts';
import { announcingOverrides } from './overrides.ts';
import type { Platform } from './platform.ts';

interface PolicyParts {
  readonly config: LastmileConfig;
  readonly store: StateStore;
  readonly cluster: Cluster | undefined;
  readonly audit: Sequencer;
  readonly catalog: KeyCatalog;
  readonly tls: TlsReloader;
  readonly compiled: CompiledPolicy | undefined;
  /** Returns undefined until the approval service has started. */
  readonly approvals: () => ApprovalService | undefined;
  readonly emergencyUses: Pick<EmergencyUses, 'announceOverride'>;
  readonly platform: Platform;
  readonly log: Log;
}

/** @returns the policy and, in a cluster, a `clusterPolicy` that the caller must close */
export async function openPolicy(
  parts: PolicyParts,
): Promise<{ readonly policy: PolicyHolder; readonly clusterPolicy: ClusterPolicy | undefined }> {
  const { config, store, cluster, audit, approvals, log } = parts;
  const followed = new PolicyCursorRows(store);
  const history = await PolicyHistory.open(statePath(config.state, 'policies'));
  if (cluster === undefined) {
    followed.forgetCluster();
    return { policy: await openHolder(parts, history, undefined), clusterPolicy: undefined };
  }
  announceCapabilities(cluster);
  const code = await loadClusterCode();
  const clusterPolicy = await code.ClusterPolicy.open({
    cluster,
    store: portOf(ActivationRows, store),
    votes: portOf(ApprovalRows, store),
    followed,
    history,
    known: asPort(new PolicyRows(store)),
    isFounder: config.cluster?.members[0]?.origin === cluster.origin,
    openHolder: (shared) => openHolder(parts, history, shared),
    audit,
    approvals,
    now: () => performance.now(),
    log,
  });
  return { policy: clusterPolicy.holder, clusterPolicy };
}

async function openHolder(
  parts: PolicyParts,
  history: PolicyHistory,
  shared: SharedStart | undefined,
): Promise<PolicyHolder> {
  const { config, store, audit, catalog, tls, compiled, approvals, log } = parts;
  return PolicyHolder.open({
    file: config.policy,
    compiled,
    shared,
    readPolicy: parts.platform.readPolicy,
    history,
    hold: await RecoveryHold.open(statePath(config.state, 'policies')),
    administrators: config.administrators,
    trustDomain: config.trustDomain,
    audit: announcingOverrides(audit, (leafIndex, entry) =>
      parts.emergencyUses.announceOverride(leafIndex, entry),
    ),
    store: asPort(new PolicyRows(store)),
    counts: new CountKeeper(store, audit),
    evidenceSources: evidenceSources(config),
    severalKeys: () => perTokenKeysIn(catalog),
    names: () => ({
      trustDomains: tls.bundles.map(({ trustDomain }) => trustDomain),
      peoplePrefix: tls.peoplePrefix,
      knownKeys: catalog.names(),
      knownWorkloads: audit.heads.workloads(),
    }),
    approvals,
    log,
  });
}
