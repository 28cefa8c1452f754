/** Starts and stops a broker together with its gateways. */

import { formatAddress } from '../common/config/values.ts';
import type { Log, LogLevel } from '../common/telemetry/log.ts';
import type { LastmileConfig } from './config/config.ts';
import type { MetricsListener } from './metrics-listener.ts';
import { closeSockets, type Sockets } from './process/sockets.ts';
import { TlsReloader } from './reload/tls-reloader.ts';
import type { UpgradeControl } from './upgrade/control.ts';
import type { SupervisorLink } from './upgrade/link.ts';
import { openCore } from './wiring/broker.ts';
import type { Core } from './wiring/core.ts';
import { Gateways, tokenLimitMs } from './wiring/gateways.ts';
import { loadDevelopmentCode } from './wiring/optional-features.ts';
import type { ServingPublication } from './wiring/publication-service.ts';

/** How long accepted requests may still be dispatched to a token when the service stops. */
const STOP_GRACE_MS = 5_000;

/** Returns the time allowed for a graceful shutdown in milliseconds: the longest possible token call plus 30 s. */
export const stopLimitOf = (config: LastmileConfig): number => tokenLimitMs(config) + 30_000;

/** The resources that last for the lifetime of a broker process. */
export interface ProcessContext {
  readonly link: SupervisorLink;
  readonly sockets: Sockets;
  readonly control: UpgradeControl;
  readonly metricsListener: MetricsListener | undefined;
  readonly log: Log;
  readonly setLogLevel: (level: LogLevel) => void;
}

export interface Serving {
  readonly core: Core;
  readonly gateways: Gateways;
  readonly publication: ServingPublication | undefined;
}

/**
 * Starts a broker when no other is serving. With `isListening`, connections queue until the new gateways answer.
 * @param unpublished resolves when the previous broker's publication gateway has exited
 */
export async function startServing(
  config: LastmileConfig,
  context: ProcessContext,
  isListening: boolean,
  unpublished?: Promise<void>,
): Promise<Serving> {
  const { sockets, control, log } = context;
  await using opened = new AsyncDisposableStack();
  // Start this first, so that probes do not mistake a slow start for a dead broker.
  context.metricsListener?.starting({ isWaiting: false });
  const tls = await TlsReloader.open({ config, log });
  const announce = async (core: Core): Promise<Core> => {
    await opened.adopt(core, (open) => open.close()).announce();
    return core;
  };
  // The gateways load their code meanwhile, but do not listen before the runtime manifest is in the log.
  const ready = openCore(config, log, { control, tls }).then(announce);
  const listening = Gateways.start({ config, tls, sockets, isWaiting: false, ready, log });
  await Promise.allSettled([ready, listening]);
  const core = await ready;
  const gateways = opened.adopt(await listening, (open) => open.stop());
  gateways.answer('workload', core);
  const serving = await beginServing(core, gateways, context, isListening);
  await unpublished;
  gateways.answer('control', core);
  opened.move();
  return serving;
}

/**
 * Runs after workloads are served and before operators are. Operators must wait for the previous publication
 * gateway to stop, or it could still serve a key or certificate whose withdrawal the broker has confirmed.
 */
export async function beginServing(
  core: Core,
  gateways: Gateways,
  { link, sockets, metricsListener, log, setLogLevel }: ProcessContext,
  isListening = true,
): Promise<Serving> {
  await core.policy.startWatching();
  await core.tls.startWatching();
  const publication = await core.publication?.listen(core.tls, core.refused, {
    socket: sockets.get('publication'),
    isWaiting: isListening,
  });
  const all = publication === undefined ? gateways.all : [...gateways.all, publication.gateway];
  const watching = await metricsListener?.watch(core);
  core.registerGateways(watching === undefined ? all : [...all, watching]);
  core.anomalies.start();
  const { configuration } = core;
  configuration.follow(
    ({ limits, listen, attestation, telemetry }) => ({
      ...limits,
      balancers: listen.balancers,
      allowsSelfSigned: attestation.selfSigned,
      isTracing: telemetry.otlp?.traces !== undefined,
    }),
    (limits) => Promise.all(all.map((gateway) => gateway.setLimits(limits))),
  );
  configuration.follow(({ logLevel }) => logLevel, setLogLevel);
  configuration.follow(stopLimitOf, (stopLimitMs) => link.post({ type: 'stop-limit', stopLimitMs }));
  if (core.config.profile === 'development') {
    const { syncClientProfiles } = await loadDevelopmentCode();
    const at = {
      workloads: formatAddress(sockets.get('workloads')!),
      control: formatAddress(sockets.get('control')!),
    };
    configuration.follow(
      ({ broker, trustBundle }) => [broker, trustBundle],
      () => syncClientProfiles(core.config, at, log),
    );
  }
  await Promise.all([
    core.pagesAndEgress.egressReloader.startWatching(core.audit),
    configuration.startWatching(),
  ]);
  return { core, gateways, publication };
}

/** Stops accepting connections, lets calls finish, closes the audit log and stops all child processes. */
export async function stopServing(
  { core, gateways, publication }: Serving,
  { sockets, metricsListener }: ProcessContext,
): Promise<void> {
  metricsListener?.ending();
  const finished = Promise.all([gateways.finish(core, STOP_GRACE_MS), publication?.stop()]);
  // Refuse new connections from now on, so that clients fail over to another broker instead of waiting.
  closeSockets(sockets, 'metrics');
  await finished;
  await gateways.stop();
  await core.close();
}
