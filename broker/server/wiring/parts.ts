/** Lists the components of a running broker, for the other wiring files. */

import type { BrokerControl } from '../../api/control/broker-service.ts';
import type { UnknownVersionParts } from '../../api/control/keys/unknown-version-service.ts';
import type { Sinks } from '../../api/egress/parent/sinks/sinks.ts';
import type { ListenerProcessStatus } from '../../api/gateway/parent/listener-process.ts';
import type { KeyUse } from '../../api/workload/key-use.ts';
import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { RequestCounter } from '../../common/telemetry/request-counter.ts';
import type { AnomalyMonitor } from '../../incident/findings/monitor.ts';
import type { WrongNetworkAlerts } from '../../incident/findings/wrong-networks.ts';
import type { SharedUses } from '../../keys/cluster/shared-uses.ts';
import type { KeyConsumers } from '../../keys/consumers/key-consumers.ts';
import type { Destructions } from '../../keys/destruction/destructions.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { MinDecryptVersions } from '../../keys/lifecycle/min-decrypt-versions.ts';
import type { RotationPlans } from '../../keys/rotation/bulk/rotation-plans.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';
import type { PinDates } from '../../keys/tokens/pin-age/pin-dates.ts';
import type { ProcessUsers } from '../../keys/tokens/process-users.ts';
import type { TypedKeys } from '../../keys/typed-keys.ts';
import type { Certificates } from '../../keyuse/certificates/certificates.ts';
import type { Enforcement } from '../../keyuse/enforcement/open-enforcement.ts';
import type { BudgetSurvey } from '../../keyuse/enforcement/rate-limits/budget-survey.ts';
import type { LifetimeHistory } from '../../keyuse/renewal/lifetime-history.ts';
import type { LineMonitor } from '../../keyuse/renewal/line-monitor.ts';
import type { RenewalLines } from '../../keyuse/renewal/lines.ts';
import type { Successors } from '../../keyuse/renewal/successors.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import type { FormerMembers } from '../cluster/former-members.ts';
import type { SharedGaps } from '../cluster/shared-gaps.ts';
import type { VersionSkewMonitor } from '../cluster/version-skew.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ClusterPolicy } from '../policy/cluster/cluster-policy.ts';
import type { CompiledPolicy, PolicyHolder } from '../policy/policy-holder.ts';
import type { MissingHistory } from '../recovery/missing-history.ts';
import type { ConfigReloader } from '../reload/config-reloader.ts';
import type { IssuerReloader } from '../reload/issuer-reloader.ts';
import type { StaleFileDetector } from '../reload/stale-files.ts';
import type { TlsReloader } from '../reload/tls-reloader.ts';
import type { CarriedAlarms } from '../status/carried-alarms.ts';
import type { ClientCertificates } from '../status/client-certificates.ts';
import type { DescriptorWatch } from '../status/descriptor-watch.ts';
import type { RefusedHandshakes } from '../status/refused-handshakes.ts';
import type { FailingRequests } from '../status/refused-workloads/failing-requests.ts';
import type { RefusedWorkloads } from '../status/refused-workloads/refused-workloads.ts';
import type { ServingSources } from '../status/serving.ts';
import type { SlowDiskWatch } from '../status/slow-disk.ts';
import type { AttestationComponents } from './attestation.ts';
import type { EmergencyUses } from './emergency-uses.ts';
import type { FirstLogKey } from './first-log-key.ts';
import type { KeysOnTokens, SelfTestedKeys } from './keys-on-tokens.ts';
import type { PagesAndEgress } from './pages-and-egress.ts';
import type { PublicationService } from './publication-service.ts';
import type { ReconciliationService } from './reconciliation.ts';
import type { RetirementComponents } from './retirement.ts';
import type { RuntimeManifest } from './runtime-manifest.ts';
import type { SignedLog } from './signed-log.ts';
import type { StateRecovery } from './state-recovery.ts';
import type { TelemetryExporter } from './telemetry.ts';
import type { LogWitnesses } from './witnesses.ts';

/** The components that the new process opens in advance during an upgrade. `store` holds the lock. */
export interface PreopenedComponents extends Pick<BrokerComponents, 'tls' | 'issuers' | 'catalog'> {
  readonly store: StateStore;
  readonly writes: RestrictionWrites;
  readonly verifier: SignatureVerifier;
  readonly policy: CompiledPolicy;
  /** The log size that the old process handed over, or undefined if it crashed. */
  readonly handedOverSize: number | undefined;
  /** Call this after replay. Stops the workers and returns undefined if the state has changed since they started. */
  adoptTokens(audit: Sequencer, cluster: Cluster | undefined): Promise<SelfTestedKeys | undefined>;
}

export interface BrokerComponents extends KeysOnTokens {
  /** Only for settings that require a restart. Read all others from `configuration.current`. */
  readonly config: LastmileConfig;
  readonly configuration: ConfigReloader;
  readonly users: ProcessUsers;
  readonly log: Log;
  readonly tls: TlsReloader;
  readonly issuers: IssuerReloader;
  readonly files: StaleFileDetector;
  readonly signedLog: SignedLog;
  readonly firstLogKey: FirstLogKey;
  readonly history: MissingHistory;
  /** The state directory's ID, whether or not it is pinned. */
  readonly dataId: string | undefined;
  readonly carried: CarriedAlarms;
  readonly clientCertificates: ClientCertificates;
  readonly renewal: {
    readonly lines: RenewalLines;
    readonly successors: Successors;
    readonly monitor: LineMonitor;
    readonly lifetimes: LifetimeHistory;
  };
  readonly witnesses: LogWitnesses;
  readonly state: StateRecovery;
  readonly cluster: (Cluster & ClusterRepair) | undefined;
  readonly catalog: KeyCatalog;
  readonly freezes: Freezes;
  readonly freshness: Freshness | undefined;
  readonly policy: PolicyHolder;
  /** In a cluster, only this object changes `policy`. */
  readonly clusterPolicy: ClusterPolicy | undefined;
  readonly enforcement: Enforcement;
  readonly budgets: BudgetSurvey;
  readonly approvals: ApprovalService;
  readonly keyUse: KeyUse;
  readonly attesting: AttestationComponents;
  readonly adoption: UnknownVersionParts;
  readonly rotations: Rotations;
  readonly plans: RotationPlans;
  readonly reconciling: ReconciliationService;
  readonly anomalies: AnomalyMonitor;
  readonly pinDates: PinDates;
  readonly wrongNetworks: WrongNetworkAlerts;
  readonly destructions: Destructions;
  readonly retiring: RetirementComponents;
  readonly formerMembers: FormerMembers | undefined;
  readonly sharedGaps: SharedGaps | undefined;
  readonly sharedUses: SharedUses;
  readonly minDecrypt: MinDecryptVersions;
  readonly typedKeys: TypedKeys;
  readonly consumers: KeyConsumers;
  readonly sinks: Sinks;
  readonly telemetryExporter: TelemetryExporter;
  readonly emergencyUses: EmergencyUses;
  readonly pagesAndEgress: PagesAndEgress;
  /** Undefined without `listen.publication`. */
  readonly publication: PublicationService | undefined;
  readonly certificates: Certificates;
  readonly manifest: RuntimeManifest;
  readonly versionSkew: VersionSkewMonitor | undefined;
  readonly refusedHandshakes: RefusedHandshakes;
  readonly refusedWorkloads: RefusedWorkloads;
  readonly failingRequests: FailingRequests;
  readonly requests: RequestCounter;
  readonly control: BrokerControl | undefined;
  readonly descriptors: DescriptorWatch;
  readonly auditDisk: SlowDiskWatch;
  /** Empty until the listeners have started. */
  readonly gateways: () => readonly ListenerProcessStatus[];
  /** Returns the reasons why key use is stopped, or an empty list while serving. */
  readonly notServing: () => readonly string[];
  readonly servingSources: () => ServingSources;
}
