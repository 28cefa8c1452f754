/** Supervises a child process for the broker: starts it, exchanges frames with it and restarts it when it exits. */

import type { ChildProcess } from 'node:child_process';
import type { Duplex, Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import type { ChildUser } from './child-side.ts';
import { fipsSettings } from './fips.ts';
import { FrameChannel, type FrameError } from './frame-channel.ts';
import { forwardLines } from './log-lines.ts';
import { startProcess } from './start-process.ts';

export type { ChildUser };

export interface ChildSpec {
  readonly role: string;
  readonly name: string;
  readonly entry: URL;
  /** Node options, from `isolation.ts`. */
  readonly flags: readonly string[];
  /** The complete environment. Nothing is inherited. */
  readonly env: Readonly<Record<string, string>>;
  readonly cwd: string;
  /** The user that the child switches to after loading. Absent if processes share the broker's user id. */
  readonly user?: ChildUser | undefined;
  /** For a role that needs the network only with some settings. The child passes it to `connectToParent`. */
  readonly needsNetwork?: true | undefined;
  /** Adds a pipe as descriptor 5. Called synchronously at each start with the parent's end, which is then closed. */
  readonly wireDescriptor5?: ((parentEnd: Duplex) => void) | undefined;
  /** The same for descriptor 6. */
  readonly wireDescriptor6?: ChildSpec['wireDescriptor5'];
  /** Listening sockets that the child inherits, as the descriptors after its last pipe. */
  readonly sockets?: readonly number[] | undefined;
  /** Matches routine output. Each process has only its first such line logged. */
  readonly logOnce?: RegExp | undefined;
  /** Called before each start. If it throws, the start fails and is retried after the back-off. */
  readonly beforeStart?: (() => void) | undefined;
}

export interface ChildExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  /** The reason that the parent killed the child or could not start it. */
  readonly error: Error | undefined;
}

export interface ChildHandlers {
  /** Called for each new process, before its first frame. */
  started(channel: FrameChannel): void;
  frame(type: number, id: number, payload: Buffer): void;
  /** Called once after each process's last frame, and once for each failed start. */
  exited(exit: ChildExit): void;
  /**
   * Called before `exited`, unless the parent killed the process. True resets the back-off: the successor of a process
   * that worked until it died will probably work too, so waiting would only extend the outage.
   */
  wasServing?(): boolean;
  /** Receives a line of the child's output, truncated and with control characters escaped. */
  log(line: string): void;
}

/** A monotonic clock and timers, in milliseconds. */
export interface Timers {
  now(): number;
  /** Returns a function that cancels the timer. */
  after(ms: number, run: () => void): () => void;
}

export const systemTimers: Timers = {
  now: () => performance.now(),
  after: (ms, run) => {
    // Node treats a longer delay as 1 ms.
    const timer = setTimeout(run, Math.min(ms, 0x7fffffff));
    return () => clearTimeout(timer);
  },
};

export interface RestartPolicy {
  readonly firstDelayMs: number;
  readonly maxDelayMs: number;
  /** The back-off resets to `firstDelayMs` after a child has run for this long. */
  readonly healthyAfterMs: number;
}

const defaultRestartPolicy: RestartPolicy = {
  firstDelayMs: 50,
  maxDelayMs: 10_000,
  healthyAfterMs: 30_000,
};

/**
 * - `stopped`: no process runs, and none will be started.
 * - `running`: a process runs.
 * - `waiting`: the process died, and another starts after the back-off.
 * - `stopping`: the process has been asked to exit.
 */
type ChildState = 'stopped' | 'running' | 'waiting' | 'stopping';

export interface StopOptions {
  /** Asks the child to shut down gracefully. By default the pipe is closed, and the child exits immediately. */
  readonly requestShutdown?: ((channel: FrameChannel) => void) | undefined;
  readonly graceMs?: number | undefined;
}

const DEFAULT_GRACE_MS = 2_000;

/** A child that closes its pipe must exit within this time, or it is killed. */
const EXIT_AFTER_END_MS = 1_000;

// Disable core dumps, which would contain software token keys and request data. `exec` keeps the process id.
const WITHOUT_CORE_FILES = 'ulimit -c 0; exec "$0" "$@"';

interface Running {
  readonly process: ChildProcess;
  readonly channel: FrameChannel;
  readonly startedAt: number;
  /** The start time on the wall clock, for comparison with file timestamps. */
  readonly startedOn: number;
  exit: { readonly code: number | null; readonly signal: NodeJS.Signals | null } | undefined;
  channelClosed: boolean;
  error: Error | undefined;
  cancelKill: (() => void) | undefined;
}

/**
 * Restarts the process whenever it dies, until `stop`. A malformed frame or a throwing handler kills the child with
 * SIGKILL and never crashes the parent. If the parent dies, the kernel closes the pipes and the child exits.
 */
export class SupervisedChild {
  readonly #spec: ChildSpec;
  readonly #handlers: ChildHandlers;
  readonly #timers: Timers;
  readonly #policy: RestartPolicy;
  #state: ChildState = 'stopped';
  #running: Running | undefined;
  #starts = 0;
  #consecutiveFailures = 0;
  /** How often the next back-off doubles `firstDelayMs`. */
  #doublings = 0;
  #cancelRestart: (() => void) | undefined;
  #whenStopped: (() => void)[] = [];

  constructor(
    spec: ChildSpec,
    handlers: ChildHandlers,
    options: {
      readonly timers?: Timers | undefined;
      readonly restartPolicy?: RestartPolicy | undefined;
    } = {},
  ) {
    this.#spec = spec;
    this.#handlers = handlers;
    this.#timers = options.timers ?? systemTimers;
    this.#policy = options.restartPolicy ?? defaultRestartPolicy;
  }

  get state(): ChildState {
    return this.#state;
  }

  get pid(): number | undefined {
    return this.#running?.process.pid;
  }

  /** The start time of the current process, in milliseconds since the epoch. */
  get startedOn(): number | undefined {
    return this.#running?.startedOn;
  }

  get channel(): FrameChannel | undefined {
    return this.#running?.channel;
  }

  get restarts(): number {
    return Math.max(0, this.#starts - 1);
  }

  /** The number of exits since a process last ran for `healthyAfterMs`. */
  get consecutiveFailures(): number {
    return this.#consecutiveFailures;
  }

  /** The process's user id after it drops privileges. */
  get uid(): number {
    return this.#spec.user?.uid ?? process.getuid?.() ?? 0;
  }

  /** Does nothing unless the state is `stopped`. */
  start(): void {
    if (this.#state !== 'stopped') return;
    this.#forgetFailures();
    this.#spawn();
  }

  /** Kills the current process with SIGKILL. It is then restarted. */
  kill(error: Error): void {
    const running = this.#running;
    if (running === undefined) return;
    running.error ??= error;
    running.process.kill('SIGKILL');
  }

  /** Resolves when the process has exited. Idempotent. */
  stop(options: StopOptions = {}): Promise<void> {
    this.#cancelRestart?.();
    this.#cancelRestart = undefined;
    const running = this.#running;
    if (running === undefined) {
      this.#state = 'stopped';
      return Promise.resolve();
    }
    const stopped = new Promise<void>((resolve) => this.#whenStopped.push(resolve));
    if (this.#state !== 'stopping') {
      this.#state = 'stopping';
      if (options.requestShutdown === undefined) running.channel.end();
      else options.requestShutdown(running.channel);
      running.cancelKill?.();
      running.cancelKill = this.#timers.after(options.graceMs ?? DEFAULT_GRACE_MS, () =>
        this.kill(new Error('did not stop in time')),
      );
    }
    return stopped;
  }

  #spawn(): void {
    this.#starts += 1;
    const { role, name, user, needsNetwork, flags, entry, env, cwd, sockets = [] } = this.#spec;
    const wires = [this.#spec.wireDescriptor5, this.#spec.wireDescriptor6];
    while (wires.length > 0 && wires.at(-1) === undefined) wires.pop();
    const argument = JSON.stringify({ role, name, user, needsNetwork });
    const fips = fipsSettings();
    const command = [process.execPath, ...fips.flags, ...flags, fileURLToPath(entry), argument];
    let child: ChildProcess;
    try {
      this.#spec.beforeStart?.();
      child = startProcess('/bin/sh', ['-c', WITHOUT_CORE_FILES, ...command], {
        cwd,
        env: { ...fips.env, ...env },
        stdio: ['ignore', 'pipe', 'pipe', 'pipe', 'pipe', ...wires.map(() => 'pipe' as const), ...sockets],
        // Use a separate process group, so that Ctrl-C reaches only the broker, which then stops its children in order.
        detached: true,
      });
    } catch (cause) {
      this.#restartLater(this.#timers.now());
      this.#handlers.exited({ code: null, signal: null, error: asError(cause) });
      return;
    }
    if (child.pid === undefined) {
      // The spawn failed and the pipes are unusable. The reason arrives as an event.
      child.once('error', (error) => {
        if (this.#state === 'running') this.#restartLater(this.#timers.now());
        this.#handlers.exited({ code: null, signal: null, error });
      });
      this.#state = 'running';
      return;
    }
    const [, stdout, stderr, pipe, lifeline, ...extra] = child.stdio as unknown as readonly [
      null,
      Readable,
      Readable,
      Duplex,
      Duplex,
      ...Duplex[],
    ];
    for (const [i, wire] of wires.entries()) this.#wire(extra[i]!, 5 + i, wire);
    const now = () => this.#timers.now();
    forwardLines(stdout, this.#handlers.log, now, this.#spec.logOnce);
    forwardLines(stderr, this.#handlers.log, now, this.#spec.logOnce);
    // The lifeline carries no data. Read it only to detect that it has closed.
    lifeline.on('error', () => lifeline.destroy());
    lifeline.resume();

    const channel = new FrameChannel(pipe, {
      frame: (type, id, payload) => this.#handlers.frame(type, id, payload),
      closed: (error) => this.#channelClosed(running, error),
    });
    const running: Running = {
      process: child,
      channel,
      startedAt: now(),
      startedOn: Date.now(),
      exit: undefined,
      channelClosed: false,
      error: undefined,
      cancelKill: undefined,
    };
    this.#running = running;
    this.#state = 'running';
    // Sending a signal failed because the process is already gone. The exit event follows.
    child.on('error', (error) => {
      running.error ??= error;
    });
    child.once('exit', (code, signal) => {
      running.exit = { code, signal };
      this.#settle(running);
    });
    this.#handlers.started(channel);
  }

  #wire(parentEnd: Duplex, descriptor: number, wire: ChildSpec['wireDescriptor5']): void {
    // If the child dies before reading, its exit event reports that.
    parentEnd.on('error', () => parentEnd.destroy());
    try {
      wire?.(parentEnd);
    } catch (cause) {
      this.#handlers.log(`cannot connect descriptor ${descriptor}: ${asError(cause).message}`);
    } finally {
      parentEnd.destroy();
    }
  }

  #channelClosed(running: Running, error: FrameError | undefined): void {
    running.channelClosed = true;
    if (running.exit === undefined) {
      if (error === undefined || isReset(error)) {
        running.cancelKill ??= this.#timers.after(EXIT_AFTER_END_MS, () => {
          running.error ??= new Error('closed its pipe but did not exit');
          running.process.kill('SIGKILL');
        });
      } else {
        running.error ??= error;
        running.process.kill('SIGKILL');
      }
    }
    this.#settle(running);
  }

  /** Finishes a process once it has exited and its channel has closed, in either order. */
  #settle(running: Running): void {
    if (running.exit === undefined || !running.channelClosed) return;
    running.cancelKill?.();
    this.#running = undefined;
    const { code, signal } = running.exit;
    if (running.error === undefined && this.#handlers.wasServing?.() === true) this.#doublings = 0;
    if (this.#state === 'stopping') this.#state = 'stopped';
    else this.#restartLater(running.startedAt);
    const waiting = this.#whenStopped.splice(0);
    this.#handlers.exited({ code, signal, error: running.error });
    for (const resolve of waiting) resolve();
  }

  #restartLater(startedAt: number): void {
    const { firstDelayMs, maxDelayMs, healthyAfterMs } = this.#policy;
    if (this.#timers.now() - startedAt >= healthyAfterMs) this.#forgetFailures();
    const delay = Math.min(maxDelayMs, firstDelayMs * 2 ** Math.min(this.#doublings, 30));
    this.#doublings += 1;
    this.#consecutiveFailures += 1;
    this.#state = 'waiting';
    this.#cancelRestart = this.#timers.after(delay, () => {
      this.#cancelRestart = undefined;
      this.#spawn();
    });
  }

  #forgetFailures(): void {
    this.#consecutiveFailures = 0;
    this.#doublings = 0;
  }
}

/** True for the pipe errors that a process causes by dying with unread data. Its exit status is more informative. */
function isReset({ cause }: FrameError): boolean {
  return cause instanceof Error && 'code' in cause && (cause.code === 'ECONNRESET' || cause.code === 'EPIPE');
}

function asError(cause: unknown): Error {
  return cause instanceof Error ? cause : new Error(String(cause));
}
