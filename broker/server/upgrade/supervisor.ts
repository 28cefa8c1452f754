/**
 * Implements the supervisor. A terminal, systemd or container runtime tracks only the first process, so that one
 * outlives upgrades: it holds the sockets, starts later brokers, forwards signals, and exits after the last broker.
 * A broker kills itself if its supervisor dies. The supervisor is never upgraded, so it relays messages unchanged.
 */

import { startProcess } from '../../../hsm-adapters/processes/start-process.ts';
import { commandName } from '../../base/command-hint.ts';
import { messageOf } from '../../base/unknown.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { HEAP_ENVIRONMENT, missingHeapFlags } from '../process/heap-flags.ts';
import { closeSockets, type Sockets } from '../process/sockets.ts';
import type { Notify } from '../process/systemd.ts';
import { SupervisorLink } from './link.ts';
import { type FromSupervisor, START_VARIABLE, type Start, type ToSupervisor } from './messages.ts';
import { Watchdog } from './watchdog.ts';

/** The first descriptor after the standard streams and the IPC channel. */
const FIRST_SOCKET = 4;

interface Broker {
  readonly program: string;
  send(message: FromSupervisor): void;
  /** Absent for the broker in this process. */
  readonly kill?: () => void;
}

interface SupervisorOptions {
  readonly configPath: string;
  readonly sockets: Sockets;
  readonly installed: string;
  /** The real path of this process's program. */
  readonly program: string;
  readonly notify: Notify;
  /** 0 turns the watchdog off. */
  readonly watchdogMs: number;
  readonly log: Log;
}

function statusText({ program }: Broker, rejectedFiles: string): string {
  if (rejectedFiles === '') return `serving with ${program}`;
  return `serving with ${program}; rejected, so the previous version stays active: ${rejectedFiles}; see ${commandName('status')}`;
}

export class BrokerSupervisor {
  readonly link: SupervisorLink;
  readonly #options: SupervisorOptions;
  readonly #first: Broker;
  readonly #watchdog: Watchdog;
  /** Two during an upgrade, otherwise one. */
  readonly #brokers = new Set<Broker>();
  readonly #ended = Promise.withResolvers<string | undefined>();
  /** The programs to try in turn if an upgrade leaves no broker running. */
  #fallbacks: string[] = [];
  #isStopping = false;
  #stopLimitMs = 0;

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#watchdog = new Watchdog(options.watchdogMs, options.notify);
    this.link = new SupervisorLink((message) => this.#receive(this.#first, message));
    this.#first = { program: options.program, send: (message) => this.link.receive(message) };
    this.#brokers.add(this.#first);
    // A hung broker would not notice that its supervisor has exited.
    process.once('exit', () => {
      for (const broker of this.#brokers) broker.kill?.();
    });
  }

  /** Runs until no broker is left, and returns the last one's failure. `first` settles when this process's broker stops. */
  keep(first: Promise<void>): Promise<string | undefined> {
    first.then(
      () => this.#onBrokerExit(this.#first, undefined),
      (error: unknown) => this.#onBrokerExit(this.#first, messageOf(error)),
    );
    return this.#ended.promise;
  }

  stop(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    // A graceful stop can outlast the watchdog, and has its own limit.
    this.#watchdog.disarm();
    this.#options.notify({ STOPPING: '1' });
    setTimeout(() => {
      this.#options.log(
        'error',
        `the broker has not stopped within ${this.#stopLimitMs / 1000} s: killing it`,
      );
      process.exit(1);
    }, this.#stopLimitMs).unref();
    for (const broker of this.#brokers) broker.send({ type: 'stop' });
    // The first broker shares these descriptors, and closes them itself.
    if (!this.#brokers.has(this.#first)) closeSockets(this.#options.sockets);
  }

  hangUp(): void {
    for (const broker of this.#brokers) broker.send({ type: 'hang-up' });
  }

  #receive(from: Broker, message: ToSupervisor): void {
    const other = [...this.#brokers].find((broker) => broker !== from);
    switch (message.type) {
      case 'peer':
        other?.send(message);
        if (message.name === 'serving') this.#onServing(from);
        return;
      case 'start-peer':
        // Try the new program first, because it may already have migrated the state's schema.
        this.#fallbacks = [message.program, from.program];
        if (this.#isStopping) from.send({ type: 'peer-gone', how: 'the whole service' });
        else this.#start(message.program);
        return;
      case 'end-peer':
        other?.send({ type: 'stop' });
        setTimeout(() => other?.kill?.(), message.graceMs).unref();
        return;
      case 'settled':
        this.#fallbacks = [];
        this.#stopLimitMs = message.stopLimitMs;
        if (!this.#isStopping) this.#options.notify({ READY: '1', STATUS: statusText(from, '') });
        this.#onServing(from);
        return;
      case 'pong':
        this.#watchdog.onAnswer(from);
        return;
      case 'rejected':
        this.#options.notify({ STATUS: statusText(from, message.files) });
        return;
      case 'stop-limit':
        this.#stopLimitMs = Math.max(this.#stopLimitMs, message.stopLimitMs);
        return;
      case 'stop':
        this.stop();
    }
  }

  #onServing(broker: Broker): void {
    if (!this.#isStopping) this.#watchdog.watch(broker);
  }

  #start(program: string): void {
    const { configPath, sockets, installed, log } = this.#options;
    const start: Start = {
      sockets: [...sockets.keys()].map((name, i) => ({ name, descriptor: FIRST_SOCKET + i })),
      installed,
      hasPeer: this.#brokers.size > 0,
    };
    const flags = [...process.execArgv, ...missingHeapFlags(process)];
    try {
      const child = startProcess(process.execPath, [...flags, program, 'serve', '--config', configPath], {
        env: { ...HEAP_ENVIRONMENT, ...process.env, [START_VARIABLE]: JSON.stringify(start) },
        stdio: [
          'ignore',
          'inherit',
          'inherit',
          'ipc',
          ...[...sockets.values()].map(({ descriptor }) => descriptor),
        ],
        // This process's working directory may belong to a build that has been removed.
        cwd: '/',
        // Ctrl-C must reach only the supervisor.
        detached: true,
      });
      const broker: Broker = {
        program,
        send: (message) => child.connected && child.send(message),
        kill: () => child.kill('SIGKILL'),
      };
      this.#brokers.add(broker);
      child.on('message', (message) => this.#receive(broker, message as ToSupervisor));
      child.on('error', (error) =>
        log('warn', 'a broker cannot be reached', { program, error: error.message }),
      );
      // `close` fires after the child's last message, and also if the child failed to start.
      child.once('close', (code, signal) =>
        this.#onBrokerExit(broker, code === 0 ? undefined : (signal ?? `exit code ${code}`)),
      );
    } catch (error) {
      this.#onBrokerExit({ program, send: () => undefined }, messageOf(error));
    }
  }

  #onBrokerExit(broker: Broker, failure: string | undefined): void {
    const { sockets, log } = this.#options;
    this.#brokers.delete(broker);
    // Its successor may have to rebuild the audit index before it serves.
    if (this.#watchdog.isWatching(broker)) this.#watchdog.disarm();
    if (failure !== undefined) log('error', 'a broker has exited', { program: broker.program, how: failure });
    for (const other of this.#brokers) other.send({ type: 'peer-gone', how: failure ?? 'exit code 0' });
    if (this.#brokers.size > 0) return;
    const next = this.#isStopping ? undefined : this.#fallbacks.shift();
    if (next !== undefined) {
      this.#start(next);
      return;
    }
    closeSockets(sockets);
    this.#ended.resolve(failure ?? (this.#isStopping ? undefined : 'exit code 0, without a stop request'));
  }
}
