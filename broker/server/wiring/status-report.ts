/** Builds the broker's report for `status`. */

import { getFips } from 'node:crypto';
import type { Gateway } from '../../api/gateway/parent/gateway-supervisor.ts';
import { REFUSALS } from '../../api/gateway/protocol.ts';
import type { KeyUseMethod } from '../../base/methods.ts';
import { type Alarm, needsPerson, warningsOf, worstFirst } from '../../common/alarms/alarm.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import { AlarmCollector } from '../status/alarm-collector.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import { alarmSources } from './alarm-sources.ts';
import { dueCertificates } from './due-certificates.ts';
import type { BrokerComponents } from './parts.ts';
import { processTable } from './process-table.ts';

/** Methods that use no private key and are counted instead of audited when they succeed. */
const READS: readonly KeyUseMethod[] = ['Verify', 'GetPublicKey', 'ListKeys', 'WatchKeys', 'GetReceipt'];

export class StatusReport {
  readonly cluster: ClusterStatus | undefined;
  readonly alarms: AlarmCollector;
  readonly #parts: BrokerComponents;
  #gateways: readonly Pick<Gateway, 'processes'>[] = [];

  constructor(parts: BrokerComponents, cluster: ClusterStatus | undefined) {
    this.cluster = cluster;
    this.alarms = new AlarmCollector(alarmSources(parts, cluster));
    this.#parts = parts;
  }

  setGateways(gateways: readonly Pick<Gateway, 'processes'>[]): void {
    this.#gateways = gateways;
  }

  gatewayProcesses(): ReturnType<Gateway['processes']> {
    return this.#gateways.flatMap((gateway) => gateway.processes());
  }

  /** Returns GetStatusResponse of admin.proto, except for the fields that the API layer adds. */
  async status(waitMs: number) {
    const { policy, refusedHandshakes, requests, manifest } = this.#parts;
    const { audit } = this.#parts.signedLog;
    // Do the asynchronous work first, so that the remaining fields form a consistent snapshot.
    const alarms = await this.alarms.current(waitMs);
    const { treeSize, checkpointSize } = audit.status;
    const notServing = this.#parts.notServing();
    return exactly<ResponseOf<'Admin', 'GetStatus'>>()({
      state: notServing.length === 0 ? 'serving' : 'not-serving',
      notServing,
      warnings: warningsOf(alarms),
      alarms: worstFirst(alarms).map(alarmMessage),
      ...this.cluster?.status(),
      version: VERSION,
      node: {
        version: process.versions.node,
        fips: getFips() === 1,
        needsRestart: Boolean(this.#parts.control?.restartReason?.()),
      },
      origin: audit.origin,
      policyHash: policy.current.hash,
      policyLoadedAt: policy.loadedAt,
      policyRefusal: policy.refusal,
      logSize: audit.size,
      headsSize: audit.heads.status.newest?.leaf ?? 0,
      checkpointSize: Math.min(checkpointSize, treeSize),
      ...this.#parts.witnesses.status(),
      auditFailure: audit.failure?.message ?? '',
      sinks: this.#parts.sinks.status(),
      processes: processTable(this.#parts, this.gatewayProcesses()),
      refusedHandshakes: Object.fromEntries(
        REFUSALS.filter((reason) => refusedHandshakes.sinceStart.has(reason)).map((reason) => [
          reason,
          refusedHandshakes.sinceStart.get(reason),
        ]),
      ),
      reads: Object.fromEntries(
        READS.map((name) => [name, requests.get(`KeyUse.${name}`, 'OK')] as const).filter(
          ([, count]) => count > 0,
        ),
      ),
      trustDomains: this.#parts.tls.trustDomains(),
      certificates: dueCertificates(this.#parts),
      softwareGeneration: manifest.current,
      publication: this.#parts.publication?.status(),
    });
  }
}

function alarmMessage(one: Alarm) {
  const { id, severity, about, summary, remedy, accepted = '', cause } = one;
  return { id, severity, about, summary, remedy, accepted, cause, needsPerson: needsPerson(one) };
}
