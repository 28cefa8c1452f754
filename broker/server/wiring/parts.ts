/** Lists the components of a running broker, for the other wiring files. */

import type { BrokerControl } from '../../api/control/broker-service.ts';
import type { Sinks } from '../../api/egress/parent/sinks/sinks.ts';
import type { KeyUse } from '../../api/workload/key-use.ts';
import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { RequestCounter } from '../../common/telemetry/request-counter.ts';
import type { SharedUses } from '../../keys/cluster/shared-uses.ts';
import type { KeyConsumers } from '../../keys/consumers/key-consumers.ts';
import type { Destructions } from '../../keys/destruction/destructions.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { MinDecryptVersions } from '../../keys/lifecycle/min-decrypt-versions.ts';
import type { RotationPlans } from '../../keys/rotation/bulk/rotation-plans.ts';
import type { Rotations } from '../../keys/rotation/rotations.ts';
import type { ProcessUsers } from '../../keys/tokens/process-users.ts';
import type { Certificates } from '../../keyuse/certificates/certificates.ts';
import type { OpenConsumption } from '../../keyuse/enforcement/open-consumption.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import type { SameSoftware } from '../cluster/version-skew.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ClusterPolicy } from '../policy/cluster/cluster-policy.ts';
import type { CompiledPolicy, PolicyHolder } from '../policy/policy-in-force.ts';
import type { ConfigInForce } from '../reload/config-in-force.ts';
import type { FilesInForce } from '../reload/files-in-force.ts';
import type { IssuersInForce } from '../reload/issuers-in-force.ts';
import type { TlsInForce } from '../reload/tls-in-force.ts';
import type { RefusedHandshakes } from '../status/refused-handshakes.ts';
import type { Attesting } from './attesting.ts';
import type { Exporting } from './exporting.ts';
import type { KeysOnTokens, ProvenKeys } from './keys-on-tokens.ts';
import type { PagesAndCourier } from './pages-and-courier.ts';
import type { PublicationService } from './publication.ts';
import type { Reconciling } from './reconciling.ts';
import type { SignedLog } from './signed-log.ts';
import type { SoftwareGeneration } from './software-generation.ts';
import type { StateInStep } from './state-in-step.ts';
import type { LogWitnesses } from './witnessing.ts';

/** The components that the new process opens in advance during an upgrade. `store` holds the lock. */
export interface Prepared extends Pick<Parts, 'tls' | 'issuers' | 'catalog'> {
  readonly store: StateStore;
  readonly writes: RestrictionWrites;
  readonly verifier: SignatureVerifier;
  readonly policy: CompiledPolicy;
  /** The log size that the old process handed over, or undefined if it crashed. */
  readonly handedOverSize: number | undefined;
  /**
   * Call this once the state is consistent with the log. Returns undefined, and stops the workers, if the state has
   * changed since they started.
   */
  adoptTokens(audit: Sequencer, cluster: Cluster | undefined): Promise<ProvenKeys | undefined>;
}

export interface Parts extends KeysOnTokens {
  /**
   * The configuration at startup, for settings that require a restart. Read all others from `configuration.current`.
   */
  readonly config: LastmileConfig;
  readonly configuration: ConfigInForce;
  readonly users: ProcessUsers;
  readonly log: Log;
  readonly tls: TlsInForce;
  readonly issuers: IssuersInForce;
  readonly files: FilesInForce;
  readonly signedLog: SignedLog;
  readonly witnessing: LogWitnesses;
  readonly state: StateInStep;
  /** Undefined on a standalone broker. */
  readonly cluster: (Cluster & ClusterRepair) | undefined;
  readonly catalog: KeyCatalog;
  readonly freezes: Freezes;
  /** Undefined on a standalone broker. */
  readonly freshness: Freshness | undefined;
  readonly policy: PolicyHolder;
  /** Undefined on a standalone broker. In a cluster, only this object changes `policy`. */
  readonly clusterPolicy: ClusterPolicy | undefined;
  readonly consumption: OpenConsumption;
  readonly approvals: ApprovalService;
  readonly keyUse: KeyUse;
  readonly attesting: Attesting;
  readonly rotations: Rotations;
  readonly plans: RotationPlans;
  readonly reconciling: Reconciling;
  readonly destructions: Destructions;
  readonly sharedUses: SharedUses | undefined;
  readonly minDecrypt: MinDecryptVersions;
  readonly consumers: KeyConsumers;
  readonly sinks: Sinks;
  readonly exporting: Exporting;
  readonly pagesAndCourier: PagesAndCourier;
  readonly publication: PublicationService;
  readonly certificates: Certificates;
  readonly generation: SoftwareGeneration;
  /** Undefined on a standalone broker. */
  readonly sameSoftware: SameSoftware | undefined;
  readonly refusedHandshakes: RefusedHandshakes;
  readonly requests: RequestCounter;
  readonly control: BrokerControl | undefined;
  /** Returns the reasons why key use is stopped, or an empty list while serving. */
  readonly notServing: () => readonly string[];
}
