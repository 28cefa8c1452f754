/** Implements `lastmile serve`: starts the broker, handles signals and shuts down gracefully. */

import { realpathSync } from 'node:fs';
import { messageOf } from '../base/unknown.ts';
import type { Alarm } from '../common/alarms/alarm.ts';
import { formatAddress } from '../common/config/values.ts';
import { CliError, EXIT } from '../common/errors/cli-error.ts';
import { printInBackground } from '../common/fs/background-output.ts';
import { createLog, type Log, withMinimumLevel } from '../common/telemetry/log.ts';
import { logAlarm } from '../common/telemetry/log-alarm.ts';
import { type LastmileConfig, loadOwnConfig } from './config/config.ts';
import { MetricsListener } from './metrics-listener.ts';
import { takeOver } from './new-broker.ts';
import { handOver } from './old-broker.ts';
import { requireStartable } from './preconditions.ts';
import { waitForStopSignal } from './process/signals.ts';
import { closeSockets, openSockets, type Sockets } from './process/sockets.ts';
import { activatedSockets, systemdNotifier } from './process/systemd.ts';
import { type ProcessContext, type Serving, startServing, stopLimitOf, stopServing } from './serving.ts';
import { logStartupAlarms } from './status/startup-banner.ts';
import { stopExcluded } from './stop-excluded.ts';
import { UpgradeControl } from './upgrade/control.ts';
import { SupervisorLink } from './upgrade/link.ts';
import { type FromSupervisor, START_VARIABLE, type Start } from './upgrade/messages.ts';
import { BrokerSupervisor } from './upgrade/supervisor.ts';
import { watchdogTimeoutMs } from './upgrade/watchdog.ts';
import type { Core } from './wiring/core.ts';
import { loadConfiguredCode } from './wiring/features.ts';
import { loadDevelopmentCode } from './wiring/optional-features.ts';
import { watchRejectedFiles } from './wiring/rejected-files.ts';

/** The first process's handle on the service, which successive brokers provide on the same sockets across upgrades. */
export interface Service {
  /** The bound `address:port` for each key under `listen`. */
  readonly addresses: { readonly workloads: string; readonly control: string };
  readonly alarms: readonly Alarm[];
  /** Resolves when no broker is left. */
  readonly ended: Promise<unknown>;
  hangUp(): void;
  /** @throws CliError if the last broker did not exit cleanly */
  stop(): Promise<void>;
}

/** Starts the service, and resolves once it accepts requests. */
export async function startService(configPath: string, log: Log): Promise<Service> {
  const installed = process.argv[1]!;
  const program = realpathSync(installed);
  const config = await configure(configPath, log);
  const sockets = openSockets(config.listen, activatedSockets(process.env, process.pid), 'bind');
  const addresses = Object.fromEntries(
    [...sockets].map(([name, at]) => [name, formatAddress(at)]),
  ) as Service['addresses'];
  const supervisor = new BrokerSupervisor({
    configPath,
    sockets,
    installed,
    program,
    notify: systemdNotifier(process.env, log),
    watchdogMs: watchdogTimeoutMs(process.env),
    log,
  });
  const context = createProcessContext(config, { link: supervisor.link, sockets, installed, program, log });
  await using opened = new AsyncDisposableStack();
  opened.defer(() => closeSockets(sockets));
  opened.defer(() => context.metricsListener?.close());
  const serving = opened.adopt(await startServing(config, context, false), (open) =>
    stopServing(open, context),
  );
  if (config.profile === 'development') {
    const { syncClientProfiles } = await loadDevelopmentCode();
    await syncClientProfiles(config, addresses, log);
  }
  opened.move();
  const ended = supervisor.keep(run(serving, context).finally(() => context.metricsListener?.close()));
  return {
    addresses,
    alarms: serving.core.alarms(),
    ended,
    hangUp: () => supervisor.hangUp(),
    stop: async () => {
      supervisor.stop();
      const failure = await ended;
      if (failure !== undefined) throw new CliError(EXIT.failed, `the broker has exited: ${failure}`);
    },
  };
}

async function configure(configPath: string, log: Log): Promise<LastmileConfig> {
  const config = loadOwnConfig(configPath);
  requireStartable(config);
  await loadConfiguredCode(config);
  if (config.profile === 'development') {
    const { renewAtStartup } = await loadDevelopmentCode();
    await renewAtStartup(config.directory, log);
  }
  return config;
}

function createProcessContext(
  config: LastmileConfig,
  own: { link: SupervisorLink; sockets: Sockets; installed: string; program: string; log: Log },
): ProcessContext {
  const stop = (): void => own.link.post({ type: 'stop' });
  const leveled = withMinimumLevel(config.logLevel, own.log);
  const socket = own.sockets.get('metrics');
  return {
    ...own,
    ...leveled,
    metricsListener: socket && new MetricsListener(config, socket, leveled.log),
    control: new UpgradeControl({ ...own, isProduction: config.profile === 'production', stop }),
  };
}

/** Serves until this broker is told to stop, its cluster excludes it, or another broker takes over. */
async function run(first: Serving, context: ProcessContext): Promise<void> {
  const { link, control, log } = context;
  for (let serving: Serving | undefined = first; serving !== undefined;) {
    const { core } = serving;
    link.onHangUp = () => reloadFiles(core, log);
    link.post({ type: 'settled', stopLimitMs: stopLimitOf(core.config), answersPing: true });
    const watching = watchRejectedFiles(core, (files) => link.post({ type: 'rejected', files }));
    const excluded = core.state.membership?.member.excluded ?? link.stopped;
    const event = await Promise.race([link.stopped, excluded, control.asked]);
    watching[Symbol.dispose]();
    // Ignore SIGHUP while stopping or handing over. The file watchers still detect changes.
    link.onHangUp = () => undefined;
    if (event === undefined) {
      core.carried.noteStopRequest();
      return stopServing(serving, context);
    }
    if ('rejoins' in event) return stopExcluded(serving, event, context);
    serving = await handOver(serving, event, context);
  }
}

/** Runs a broker that the supervisor process started. */
async function serveUnderSupervisor(configPath: string, start: Start, log: Log): Promise<void> {
  // If the supervisor dies, the service manager restarts the service, which needs the lock and the ports.
  const die = (): void => void process.kill(process.pid, 'SIGKILL');
  if (!process.connected) die();
  const link = new SupervisorLink((message) => process.send?.(message));
  process.on('disconnect', die).on('message', (message) => link.receive(message as FromSupervisor));
  process.on('SIGHUP', () => link.onHangUp());
  void waitForStopSignal(['SIGTERM', 'SIGINT']).then(() => link.post({ type: 'stop' }));
  const { peer } = link;
  try {
    const config = await configure(configPath, log);
    const sockets = openSockets(config.listen, start.sockets, 'refuse');
    const context = createProcessContext(config, {
      link,
      sockets,
      installed: start.installed,
      program: process.argv[1]!,
      log,
    });
    await using opened = new AsyncDisposableStack();
    opened.defer(() => context.metricsListener?.close());
    const offer = start.hasPeer ? await peer.expect('offer') : undefined;
    const serving =
      offer === undefined
        ? await startServing(config, context, true)
        : await takeOver(config, offer, context);
    if (serving === undefined) return;
    logStartupAlarms(serving.core.alarms(), log);
    if (offer !== undefined) await Promise.race([peer.gone, link.stopped]);
    await context.control.conclude(serving.core.audit, '');
    await run(serving, context);
  } catch (error) {
    peer.send('failed', { why: messageOf(error) });
    throw error;
  } finally {
    process.channel?.unref();
  }
}

function reloadFiles(core: Core, log: Log): void {
  core.policy
    .reload()
    .catch((error: unknown) => log('error', 'policy not reloaded', { error: String(error) }));
  core
    .reload('SIGHUP')
    .catch((error: unknown) => log('error', 'configuration not reloaded', { error: String(error) }));
  core.files.alarms().then(
    (alarms) => alarms.forEach((one) => void logAlarm(log, one)),
    (error: unknown) => log('error', 'files cannot be compared', { error: String(error) }),
  );
}

/** Runs until SIGTERM or SIGINT. SIGHUP reloads the configuration, policy, certificates and trust bundles. */
export async function serve(configPath: string): Promise<void> {
  const start = process.env[START_VARIABLE];
  delete process.env[START_VARIABLE];
  if (start !== undefined) return serveUnderSupervisor(configPath, JSON.parse(start) as Start, createLog());
  const log = createLog();
  const stopped = waitForStopSignal(['SIGTERM', 'SIGINT']);
  // A SIGHUP during startup waits for it, because the files may already have been read.
  process.on(
    'SIGHUP',
    () =>
      void starting.then(
        ({ hangUp }) => hangUp(),
        () => undefined,
      ),
  );
  const starting = startService(configPath, log);
  const service = await starting;
  logStartupAlarms(service.alarms, log);
  printInBackground(`${JSON.stringify({ serving: service.addresses })}\n`).catch((error: Error) =>
    log('warn', 'the addresses were not printed', { error: error.message }),
  );
  await Promise.race([stopped, service.ended]);
  await service.stop();
}
