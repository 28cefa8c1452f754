/** A broker with its gateways in front of it: how it begins to serve when no other does, and how it ends. */

import { formatAddress } from '../common/config/values.ts';
import type { Log, LogLevel } from '../common/telemetry/log.ts';
import type { LastmileConfig } from './config/config.ts';
import { keepProfilesCurrent } from './dev/client-files.ts';
import type { MetricsListener } from './metrics-listener.ts';
import { closeSockets, type Sockets } from './process/sockets.ts';
import type { Control } from './upgrade/control.ts';
import type { Link } from './upgrade/link.ts';
import { openCore } from './wiring/broker.ts';
import type { Core } from './wiring/core.ts';
import { Gateways, tokenLimitMs } from './wiring/listening.ts';
import type { ServingPublication } from './wiring/publication.ts';

/** For requests that have come to leave for a token, when no broker follows. */
const STOP_GRACE_MS = 5_000;

/** Milliseconds for an orderly end: the longest call of a token, and 30 s. */
export const stopLimitOf = (config: LastmileConfig): number => tokenLimitMs(config) + 30_000;

/** What a broker's process has for all its life. */
export interface Surroundings {
  readonly link: Link;
  readonly sockets: Sockets;
  readonly control: Control;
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
 * Resolves when requests are taken.
 *
 * @param isListening gateways have listened on the sockets before: connections wait there until these have something to answer
 * @param unpublished resolves when the publication gateway of the broker before has ended
 */
export async function startServing(
  config: LastmileConfig,
  around: Surroundings,
  isListening: boolean,
  unpublished?: Promise<void>,
): Promise<Serving> {
  const { sockets, control, log } = around;
  await using opened = new AsyncDisposableStack();
  // First: a long start, such as one that reads the whole log, is not to be taken for a dead broker.
  around.metricsListener?.starting({ isWaiting: false });
  const core = opened.adopt(await openCore(config, log, { control }), (open) => open.close());
  await core.announce();
  const gateways = opened.adopt(
    await Gateways.start({ config, tls: core.tls, sockets, isWaiting: false, log }),
    (open) => open.stop(),
  );
  gateways.answer('workload', core);
  const serving = await beginServing(core, gateways, around, isListening);
  await unpublished;
  gateways.answer('control', core);
  opened.move();
  return serving;
}

/**
 * What comes between answering workloads and answering operators. Those have to wait until no other gateway publishes: a key that
 * they withdraw, or a certificate that they revoke, must not be served as good once they have their answer.
 */
export async function beginServing(
  core: Core,
  gateways: Gateways,
  { link, sockets, metricsListener, log, setLogLevel }: Surroundings,
  isListening = true,
): Promise<Serving> {
  await core.policy.startWatching();
  await core.tls.startWatching();
  const publication = await core.publication.listen(core.tls, core.refused, {
    socket: sockets.get('publication'),
    isWaiting: isListening,
  });
  const all = publication === undefined ? gateways.all : [...gateways.all, publication.gateway];
  const watching = await metricsListener?.watch(core);
  core.listensThrough(watching === undefined ? all : [...all, watching]);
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
    const at = {
      workloads: formatAddress(sockets.get('workloads')!),
      control: formatAddress(sockets.get('control')!),
    };
    configuration.follow(
      ({ broker, trustBundle }) => [broker, trustBundle],
      () => keepProfilesCurrent(core.config, at, log),
    );
  }
  await Promise.all([core.pagesAndCourier.inForce.startWatching(core.audit), configuration.startWatching()]);
  return { core, gateways, publication };
}

/** Stops accepting, lets calls finish, closes the log, and ends every process. */
export async function stopServing(
  { core, gateways, publication }: Serving,
  { sockets, metricsListener }: Surroundings,
): Promise<void> {
  metricsListener?.ending();
  const finished = Promise.all([gateways.finish(core, STOP_GRACE_MS), publication?.stop()]);
  // New connections are refused from here on, and go to another replica, instead of waiting for nobody.
  closeSockets(sockets, 'metrics');
  await finished;
  await gateways.stop();
  await core.close();
}
