/** Defines the `Core` that `openCore` returns for serving, upgrading and initialising a broker. */

import type { Sequencer } from '../../audit/sequencer.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Metrics } from '../../common/telemetry/metrics.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import type { Writer } from '../upgrade/relay.ts';
import type { GatewayBackend } from './gateways.ts';
import type { BrokerComponents } from './parts.ts';
import { reloadAll } from './reload.ts';
import { createRouter } from './router.ts';
import { SINKS_LIMIT_MS } from './sinks.ts';
import type { StatusReport } from './status-report.ts';

/** The broker without its listeners. `init` uses it to create keys, and `serve` puts gateways in front of it. */
export interface Core extends BrokerComponents, Omit<GatewayBackend, keyof BrokerComponents> {
  /** Unlike `BrokerComponents.config`, this follows reloads. */
  readonly config: BrokerComponents['config'];
  readonly audit: Sequencer;
  readonly metrics: Pick<Metrics, 'text'>;
  /** The alarms that need no waiting, for the startup banner. */
  readonly alarms: () => readonly Alarm[];
  /** Implements `lastmile config reload`. @throws Failure, AuditError */
  readonly reload: (by: string) => Promise<unknown>;
  /** Audits the runtime manifest, which request entries refer to. */
  readonly announce: () => Promise<void>;
  readonly store: Pick<StateStore, 'copyTo'>;
  readonly writer: Writer;
  /** The first half of `close`: releases the state and the log while the token workers keep running. */
  release(): Promise<void>;
  close(): Promise<void>;
}

interface CoreExtras extends Pick<Core, 'store' | 'refusedPeer'> {
  readonly metrics: Metrics;
  readonly report: StatusReport;
  readonly counts: Core['writer']['encryptions'];
  /** The components that write to the state or the log. */
  readonly writing: AsyncDisposableStack;
  /** All components, including the token workers. */
  readonly closing: AsyncDisposableStack;
}

export function createCore(
  parts: BrokerComponents,
  { report, counts, writing, closing, ...extras }: CoreExtras,
): Core {
  const { configuration, pagesAndEgress, policy, tokens } = parts;
  const { audit } = parts.signedLog;
  return {
    ...parts,
    ...extras,
    get config() {
      return configuration.current;
    },
    audit,
    alarms: () => report.alarms.immediate(),
    reload: (by) => reloadAll(parts, by),
    announce: () => parts.manifest.announce(),
    pages: () =>
      pagesAndEgress.pages({
        service: parts.approvals,
        policy: () => policy.current,
        isFrozen: (approver) => parts.freezes.isApproverFrozen(approver),
        onFreeze: (listener) => parts.freezes.onFreeze(listener),
        now: () => parts.enforcement.clock.now(),
        isClustered: parts.cluster !== undefined,
      }),
    refused: (reason, count) => parts.refusedHandshakes.count(reason, count),
    router: (connections) => createRouter(parts, { report, metrics: extras.metrics, connections }),
    registerGateways: (gateways) => report.setGateways(gateways),
    closePool: () => parts.pool.close(),
    writer: { audit, encryptions: counts, ledgerOf: (name) => tokens.workers.ledgerForSuccessor(name) },
    release: () => writing.disposeAsync(),
    close: () =>
      Promise.all([parts.sinks.flush(SINKS_LIMIT_MS.end), parts.telemetryExporter.flush()]).then(() =>
        closing.disposeAsync(),
      ),
  };
}
