/** Builds the documents that external verifiers fetch, and starts the gateway that serves them. */

import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import type { DrainOptions } from '../../api/gateway/parent/listener-process.ts';
import type { ListeningSocket } from '../../api/gateway/parent/listening-sockets.ts';
import { PublicationGateway } from '../../api/gateway/parent/publication-gateway.ts';
import { httpsOrigin, type PublicationHttpStatus, type Refusal } from '../../api/gateway/protocol.ts';
import { WITNESSED } from '../../audit/tlog/witness/cosignature.ts';
import { systemClock } from '../../audit/write/clock.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { lastChangeOf } from '../../keys/publication/key-status.ts';
import { Publication } from '../../keys/publication/publication.ts';
import type { Certificates } from '../../keyuse/certificates/certificates.ts';
import type { BrokerClock } from '../../keyuse/enforcement/clock.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import type { LastmileConfig } from '../config/config.ts';
import { configuredUsers } from '../config/process-users.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';
import { waitAtMost } from '../process/timeout.ts';
import type { TlsReloader } from '../reload/tls-reloader.ts';
import { prefixed } from './feature.ts';
import type { SignedLog } from './signed-log.ts';

/** Limits the wait for CRLs, so that a hung token does not block publishing the other documents. */
const CRLS_MS = 2_000;

export interface PublicationServiceOptions {
  readonly config: Pick<LastmileConfig, 'listen' | 'limits' | 'isolation' | 'policy'>;
  readonly configuration: { readonly current: Pick<LastmileConfig, 'audit' | 'witnesses'> };
  readonly catalog: KeyCatalog;
  readonly certificates: Certificates;
  readonly policy: Pick<PolicyHolder, 'current' | 'follow'>;
  readonly signedLog: Pick<SignedLog, 'audit' | 'signers'>;
  /** See `RestoreRow`. */
  readonly numberFloor: number;
  readonly cluster: Cluster | undefined;
  readonly freshness: Freshness | undefined;
  readonly clock: BrokerClock;
  readonly log: Log;
}

export interface ServingPublication {
  readonly gateway: PublicationGateway;
  stop(options?: DrainOptions): Promise<void>;
}

export class PublicationService {
  readonly #options: PublicationServiceOptions;
  readonly #publication: Publication;
  readonly #answers = new Map<PublicationHttpStatus, number>();
  #gateway: PublicationGateway | undefined;

  constructor(options: PublicationServiceOptions) {
    this.#options = options;
    const { catalog, policy, signedLog, clock, log } = options;
    this.#publication = new Publication({
      catalog,
      policy: () => policy.current,
      signer: () => signedLog.signers.statements(),
      audit: signedLog.audit,
      numberFloor: options.numberFloor,
      isStale: () => options.freshness?.isBeyondGrace() === true,
      // Use microseconds to match `numberFloor`, because a restored broker may later create a cluster.
      sharedNumber: options.cluster && (() => lastChangeOf(catalog.all()) * 1000),
      now: () => clock.now(),
      datingFailure: () => clock.datingFailure(),
      after: (milliseconds, body) => systemClock.after(milliseconds, body),
      log,
    });
    policy.follow(() => this.#publication.changed());
  }

  /** The number of responses per HTTP status since startup. */
  get answers(): ReadonlyMap<PublicationHttpStatus, number> {
    return this.#answers;
  }

  /** Stops generating and renewing documents. The gateway serves its current ones until they expire or it stops. */
  close(): void {
    this.#publication.close();
  }

  placeOf(key: string): string {
    return this.#publication.placeOf(key);
  }

  /** Resolves once the gateway, if configured, serves the current documents. @throws GatewayError */
  async listen(
    tls: Pick<TlsReloader, 'material' | 'follow'>,
    refused: (reason: Refusal, count: number) => void,
    on: { readonly socket: ListeningSocket | undefined; readonly isWaiting: boolean },
  ): Promise<ServingPublication | undefined> {
    const { log, config } = this.#options;
    const { limits, isolation } = config;
    const { publication } = config.listen;
    if (publication === undefined) return undefined;
    const { address, name, publicPort } = publication;
    const gateway = new PublicationGateway({
      ...on,
      configuration: {
        ...address,
        name,
        publicPort,
        maxConnections: limits.maxConnections,
      },
      tls: tls.material('publication'),
      user: configuredUsers(isolation).publicationGateway,
      root: treeRoot(),
      log,
      onAnswered: (answer, count) => this.#answers.set(answer, (this.#answers.get(answer) ?? 0) + count),
      onRefused: refused,
      readLogFile: (path) => this.#readLogFile(path),
    });
    try {
      const port = await gateway.start();
      const unfollow = tls.follow(() => gateway.renewCertificates(tls.material('publication')));
      const origin = httpsOrigin(name, publicPort ?? port);
      await this.#publication.open(origin, gateway);
      await this.#options.certificates.publishTo({ origin, outlet: () => gateway.outlet() });
      // During an upgrade, let the old gateway keep serving until the CRLs are ready.
      if (on.isWaiting) await waitAtMost(CRLS_MS, this.#options.certificates.refresh(false));
      gateway.accept();
      this.#gateway = gateway;
      return {
        gateway,
        stop: async (options) => {
          unfollow();
          this.#publication.close();
          await gateway.drain(options);
        },
      };
    } catch (error) {
      await gateway.stop();
      throw error;
    }
  }

  /** If the log has witnesses, only the cosigned checkpoint is published. */
  async #readLogFile(path: string): Promise<Uint8Array | undefined> {
    const { configuration, signedLog } = this.#options;
    const { audit, witnesses } = configuration.current;
    if (!audit.hasPublicTiles) return undefined;
    return await signedLog.audit.reader.readPublished(
      path === 'checkpoint' && witnesses !== undefined ? WITNESSED : path,
    );
  }

  alarms(): readonly Alarm[] {
    const found = [...this.#publication.alarms()];
    if (this.#gateway?.isCurrent === false) found.push(gatewayAlarm(this.#gateway));
    return prefixed('publication', found);
  }

  status() {
    if (this.#gateway === undefined) return undefined;
    const { shown: keySets, leftOut } = this.#publication;
    const crls = this.#options.certificates.crls();
    return { keySets, leftOut, crls, answers: Object.fromEntries(this.#answers) };
  }
}

function gatewayAlarm({ loadingMs }: PublicationGateway): Alarm {
  const summary = 'its gateway is not serving the current documents yet';
  if (loadingMs > 0) {
    const untilMs = Math.ceil(Date.now() + loadingMs);
    return alarm('publication-gateway-loading', { summary, remedy: [{ untilMs }] });
  }
  return alarm('publication-gateway-behind', {
    summary,
    remedy: [{ page: 'docs/runbooks/alerts.md#published-keys-or-crls-are-stale' }],
  });
}
