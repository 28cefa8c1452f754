/** Builds the broker's report for `status` and the startup banner. */

import { getFips } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Gateway } from '../../api/gateway/parent/gateway-supervisor.ts';
import { REFUSALS } from '../../api/gateway/protocol.ts';
import { type Alarm, needsPerson, warningsOf, worstFirst } from '../../common/alarms/alarm.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { exactly, type ResponseOf } from '../../proto/message-types.ts';
import type { KeyUseMethod } from '../../proto/methods.ts';
import type { ClusterStatus } from '../status/cluster-status.ts';
import { ALARM_SOURCES, SLOW_ALARM_SOURCES } from './alarm-sources.ts';
import { dueCertificates } from './due-certificates.ts';
import type { BrokerComponents } from './parts.ts';

/** Methods that use no private key and are counted instead of audited when they succeed. */
const READS: readonly KeyUseMethod[] = ['Verify', 'GetPublicKey', 'ListKeys', 'WatchKeys', 'GetReceipt'];

export class StatusReport {
  readonly cluster: ClusterStatus | undefined;
  readonly #parts: BrokerComponents;
  #gateways: readonly Pick<Gateway, 'processes'>[] = [];

  constructor(parts: BrokerComponents, cluster: ClusterStatus | undefined) {
    this.cluster = cluster;
    this.#parts = parts;
  }

  setGateways(gateways: readonly Pick<Gateway, 'processes'>[]): void {
    this.#gateways = gateways;
  }

  gatewayProcesses(): ReturnType<Gateway['processes']> {
    return this.#gateways.flatMap((gateway) => gateway.processes());
  }

  /** Returns the warnings for operators, including settings that give less protection than they appear to. */
  warnings(): readonly string[] {
    return textsOf(this.#found());
  }

  #found(): readonly (Alarm | string)[] {
    return ALARM_SOURCES.flatMap((source) => source(this.#parts, this.cluster));
  }

  /** Returns GetStatusResponse of admin.proto, except for the fields that the API layer adds. */
  async status() {
    const { policy, pagesAndEgress, refusedHandshakes, requests, manifest } = this.#parts;
    const { audit } = this.#parts.signedLog;
    const tokens = this.#parts.tokens.all;
    // Do the asynchronous work first, so that the remaining fields form a consistent snapshot.
    const slow = await Promise.all(SLOW_ALARM_SOURCES.map((source) => source(this.#parts)));
    const found = [...this.#found(), ...slow.flat()];
    const alarms = worstFirst(found.map(asAlarm));
    const { treeSize, checkpointSize } = audit.status;
    const notServing = this.#parts.notServing();
    return exactly<ResponseOf<'Admin', 'GetStatus'>>()({
      state: notServing.length === 0 ? 'serving' : 'not-serving',
      notServing,
      warnings: textsOf(found),
      alarms: alarms.map(alarmMessage),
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
      processes: [
        processStatus('broker', process.pid, process.getuid?.() ?? 0, 'running', 0),
        ...this.gatewayProcesses().map(({ name, pid, uid, isListening, restarts }) =>
          processStatus(name, pid, uid, isListening ? 'listening' : 'starting', restarts),
        ),
        ...tokens.map((token) =>
          processStatus(
            `token worker ${token.name}`,
            token.worker?.pid,
            token.worker?.uid ?? 0,
            token.state,
            token.restarts ?? 0,
          ),
        ),
        ...optionalProcess('courier', pagesAndEgress.egress?.status()),
        ...optionalProcess('verifier', this.#parts.issuers.verifier.status),
        ...Object.entries(this.#parts.issuers.hardware.verifiers).flatMap(([name, { status }]) =>
          optionalProcess(`${name}-verifier`, status),
        ),
        ...optionalProcess('statement-verifier', this.#parts.issuers.statements.verifier.status),
        ...this.#parts.tls
          .processes()
          .map(({ name, child }) => processStatus(name, child.pid, child.uid, child.state, child.restarts)),
      ],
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
      certificates: { due: dueCertificates(this.#parts) },
      softwareGeneration: manifest.current,
      publication: this.#parts.publication?.status(),
    });
  }
}

/** Shows the warnings of a source that has no records yet. */
function asAlarm(one: Alarm | string): Alarm {
  if (typeof one !== 'string') return one;
  const remedy = [{ page: 'docs/runbooks/alerts.md' }] as const;
  return { id: '' as Alarm['id'], severity: 'warning', about: [], summary: one, remedy, warning: one };
}

function textsOf(found: readonly (Alarm | string)[]): string[] {
  return [...new Set(found.flatMap((one) => (typeof one === 'string' ? one : warningsOf([one]))))];
}

function alarmMessage(one: Alarm) {
  const { id, severity, about, summary, remedy, accepted = '' } = one;
  return { id, severity, about, summary, remedy, accepted, needsPerson: needsPerson(one) };
}

function processStatus(role: string, pid: number | undefined, uid: number, state: string, restarts: number) {
  return { role, pid: pid ?? 0, uid, state, restarts, residentBytes: residentBytes(pid) };
}

function optionalProcess(role: string, status: BrokerComponents['issuers']['verifier']['status']) {
  if (status === undefined) return [];
  const { pid, uid, restarts, isReady } = status;
  return [processStatus(role, pid, uid, isReady ? 'ready' : 'starting', restarts)];
}

function residentBytes(pid: number | undefined): number {
  if (pid === undefined) return 0;
  try {
    return Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) * 1024;
  } catch (error) {
    // The process has just exited, or this system has no /proc.
    if (
      (error as NodeJS.ErrnoException).code === 'ENOENT' ||
      (error as NodeJS.ErrnoException).code === 'ESRCH'
    )
      return 0;
    throw error;
  }
}
