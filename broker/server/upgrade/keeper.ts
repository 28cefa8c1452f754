/**
 * The part of the first process that outlives its broker. A terminal, systemd or a container runtime knows that process alone, so it
 * stays: it keeps the listening sockets, starts every later broker as its child, passes signals on, and ends when the last broker
 * has. A broker whose keeper dies kills itself. The keeper is never upgraded, so it reads nothing of what brokers tell each other.
 */

import { startProcess } from '../../../hsm-adapters/processes/start-process.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { HEAP_ENVIRONMENT, missingHeapFlags } from '../process/heap-flags.ts';
import { closeSockets, type Sockets } from '../process/sockets.ts';
import { Link } from './link.ts';
import { type FromKeeper, messageOf, START_VARIABLE, type Start, type ToKeeper } from './messages.ts';

/** Behind the standard streams and the IPC channel. */
const FIRST_SOCKET = 4;

interface Broker {
  readonly program: string;
  send(message: FromKeeper): void;
  /** Absent for the broker in this process. */
  readonly kill?: () => void;
}

interface KeeperOptions {
  readonly configPath: string;
  readonly sockets: Sockets;
  readonly installed: string;
  /** Of this process. */
  readonly program: string;
  readonly notify: (...assignments: string[]) => void;
  readonly log: Log;
}

export class Keeper {
  /** For the broker in this process. */
  readonly link: Link;
  readonly #options: KeeperOptions;
  readonly #first: Broker;
  /** Two during an upgrade, otherwise one. */
  readonly #brokers = new Set<Broker>();
  readonly #ended = Promise.withResolvers<string | undefined>();
  /** Programs to start, one after the other, should an upgrade leave no broker at all. */
  #fallbacks: string[] = [];
  #isStopping = false;
  #stopLimitMs = 0;

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.link = new Link((message) => this.#receive(this.#first, message));
    this.#first = { program: options.program, send: (message) => this.link.receive(message) };
    this.#brokers.add(this.#first);
    // One that hangs would not notice that its keeper is gone.
    process.once('exit', () => {
      for (const broker of this.#brokers) broker.kill?.();
    });
  }

  /**
   * @param first the life of the broker in this process
   * @returns when no broker is left: how the last one failed, or undefined when it ended in order
   */
  keep(first: Promise<void>): Promise<string | undefined> {
    first.then(
      () => this.#left(this.#first, undefined),
      (error: unknown) => this.#left(this.#first, messageOf(error)),
    );
    return this.#ended.promise;
  }

  stop(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#options.notify('STOPPING=1');
    setTimeout(() => {
      this.#options.log(
        'error',
        `the broker has not ended within ${this.#stopLimitMs / 1000} s: it is ended now`,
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

  #receive(from: Broker, message: ToKeeper): void {
    const other = [...this.#brokers].find((broker) => broker !== from);
    switch (message.type) {
      case 'peer':
        other?.send(message);
        return;
      case 'start-peer':
        // The new one first: it may have changed the schema of the state.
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
        if (!this.#isStopping) this.#options.notify('READY=1', `STATUS=serving with ${from.program}`);
        return;
      case 'stop-limit':
        this.#stopLimitMs = Math.max(this.#stopLimitMs, message.stopLimitMs);
        return;
      case 'stop':
        this.stop();
    }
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
        // This process may stand in the directory of a build that has been removed.
        cwd: '/',
        // Ctrl-C reaches the keeper alone.
        detached: true,
      });
      const broker: Broker = {
        program,
        send: (message) => child.connected && child.send(message),
        kill: () => child.kill('SIGKILL'),
      };
      this.#brokers.add(broker);
      child.on('message', (message) => this.#receive(broker, message as ToKeeper));
      child.on('error', (error) =>
        log('warn', 'a broker cannot be reached', { program, error: error.message }),
      );
      // After its last message, and also when it could not be started.
      child.once('close', (code, signal) =>
        this.#left(broker, code === 0 ? undefined : (signal ?? `exit code ${code}`)),
      );
    } catch (error) {
      this.#left({ program, send: () => undefined }, messageOf(error));
    }
  }

  #left(broker: Broker, failure: string | undefined): void {
    const { sockets, log } = this.#options;
    this.#brokers.delete(broker);
    if (failure !== undefined) log('error', 'a broker has ended', { program: broker.program, how: failure });
    for (const other of this.#brokers) other.send({ type: 'peer-gone', how: failure ?? 'exit code 0' });
    if (this.#brokers.size > 0) return;
    const next = this.#isStopping ? undefined : this.#fallbacks.shift();
    if (next !== undefined) {
      this.#start(next);
      return;
    }
    closeSockets(sockets);
    this.#ended.resolve(failure ?? (this.#isStopping ? undefined : 'exit code 0, unasked'));
  }
}
