/**
 * One process after another that listens for the broker: given its place and its certificates, told when those change,
 * and drained. What else it may say is its owner's; any other frame ends it.
 */

import {
  type ChildExit,
  type ChildUser,
  type RestartPolicy,
  SupervisedChild,
} from '../../../../hsm-adapters/processes/child-process.ts';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { entryUrl } from '../../../../hsm-adapters/processes/isolation.ts';
import { MALLOC_THRESHOLDS } from '../../../../hsm-adapters/processes/modest-memory.ts';
import type { Log, LogLevel } from '../../../common/telemetry/log.ts';
import {
  EdgeFrame,
  type GatewayLimits,
  type Inherited,
  REFUSALS,
  type Refusal,
  type TlsMaterial,
} from '../protocol.ts';
import { cannotListen, GatewayError, type ListeningSocket } from './listening-sockets.ts';

/** A frame that an honest gateway does not send: it ends that process, and nothing else. */
export class ProtocolError extends Error {
  override readonly name = 'ProtocolError';
}

/**
 * Under load a gateway makes much garbage that dies young. With these it keeps 150 MiB instead of 230 resident, and
 * is no slower: one arena, because one thread does the work, and a young generation that fits the caches. Connections that
 * have ended are garbage of the old generation, which V8 by itself first looks for when it has grown far beyond 32 MiB,
 * and then not before it has grown to as much as four times what was alive.
 */
const MODEST_MEMORY = {
  flags: ['--max-semi-space-size=4', '--initial-old-space-size=32', '--heap-growing-percent=60'],
  env: { MALLOC_ARENA_MAX: '1', ...MALLOC_THRESHOLDS, UV_THREADPOOL_SIZE: '1' },
} as const;

/** A gateway that is away is an outage of everything behind it: it may not back off for as long as other processes. */
const RESTARTS: RestartPolicy = { firstDelayMs: 50, maxDelayMs: 1_000, healthyAfterMs: 30_000 };

/** Answers that a gateway does not take. */
const MAX_PENDING_BYTES = 128 << 20;
const DRAIN_MARGIN_MS = 2_000;
/** Then it is replaced: a gateway that hangs, or was taken over, must not hold up the next change of lastmile.yaml. */
const RENEW_LIMIT_MS = 20_000;
/** Behind the standard streams, the pipe and the lifeline. */
const FIRST_SOCKET = 5;

export interface DrainOptions {
  /** Then the process is killed; by default its longest deadline and a margin. */
  readonly limitMs?: number | undefined;
  /** How long it waits for connections that are in their handshake, or idle between HTTP/1.1 requests; by default not at all. */
  readonly lingerMs?: number | undefined;
}

export interface Bound {
  readonly address: string;
  readonly port: number;
  readonly pagesPort?: number | undefined;
}

export interface ListenerProcessStatus {
  readonly name: string;
  readonly pid: number | undefined;
  readonly uid: number;
  readonly isListening: boolean;
  readonly restarts: number;
}

interface ListenerProcessOptions {
  /** What it is, in its arguments and to operators. */
  readonly role: string;
  readonly name: string;
  /** Its program, from the root, without the extension. */
  readonly program: string;
  readonly flags: readonly string[];
  /** What it becomes; undefined: user ids are shared. */
  readonly user: ChildUser | undefined;
  /** The directory that holds `broker/` and `hsm-adapters/`. */
  readonly root: string;
  readonly restartPolicy?: RestartPolicy | undefined;
  readonly log: Log;
  /** How long it may take to finish what it has. */
  readonly maxDeadlineMs: number;
  /** In force now. Absent for plain HTTP. */
  readonly tls?: () => TlsMaterial;
  /** For a process that has just been started, with the certificates that `tls` has at that moment. */
  readonly configure: () => object;
  /** Its own, then that of the pages. They stay open for as long as a process may be started. */
  readonly sockets: readonly ListeningSocket[];
  /** It accepts no connection until `accept` is called. */
  readonly isWaiting?: boolean | undefined;
  /** So many connections were refused for this reason since the last call. Absent where the process may not say so. */
  readonly onRefused?: (reason: Refusal, count: number) => void;
  /** Any other frame of a process that listens. @throws ProtocolError, which ends the process */
  readonly onFrame: (type: number, id: number, payload: Buffer) => void;
  /** @throws ProtocolError when it does not say all that it should */
  readonly onListening?: ((bound: Bound) => void) | undefined;
  readonly onExit: () => void;
}

export class ListenerProcess {
  readonly #options: ListenerProcessOptions;
  readonly #child: SupervisedChild;
  #configuredTls: TlsMaterial | undefined;
  /** Undefined: those of its configuration. */
  #limits: GatewayLimits | undefined;
  #renewals = 0;
  /** What the process has been given and has not confirmed yet, by the number of their frame. */
  readonly #renewing = new Map<number, () => void>();
  #isListening = false;
  #isStopping = false;
  #isWaiting: boolean;
  #started: { resolve(bound: Bound): void; reject(error: GatewayError): void } | undefined;

  constructor(options: ListenerProcessOptions) {
    this.#options = options;
    this.#isWaiting = options.isWaiting ?? false;
    const { role, name, program, flags, user, root, restartPolicy = RESTARTS } = options;
    this.#child = new SupervisedChild(
      {
        role,
        name,
        entry: entryUrl(program, root),
        flags: [...flags, ...MODEST_MEMORY.flags],
        env: MODEST_MEMORY.env,
        cwd: '/',
        sockets: options.sockets.map(({ descriptor }) => descriptor),
        user,
      },
      {
        started: (channel) => this.#configure(channel),
        frame: (type, id, payload) => this.#guardedFrame(type, id, payload),
        exited: (exit) => this.#exited(exit),
        log: (line) => this.#log('warn', line),
      },
      { restartPolicy },
    );
  }

  start(): Promise<Bound> {
    return new Promise((resolve, reject) => {
      this.#started = { resolve, reject };
      this.#child.start();
    });
  }

  get isListening(): boolean {
    return this.#isListening;
  }

  /** Resolves when every new connection gets them: a process that starts, or ends meanwhile, begins with them. */
  renewCertificates(tls: TlsMaterial): Promise<void> {
    return this.#renew(EdgeFrame.Certificates, tls);
  }

  /** Likewise. */
  setLimits(limits: GatewayLimits): Promise<void> {
    this.#limits = limits;
    return this.#renew(EdgeFrame.Limits, limits);
  }

  #renew(type: number, value: object): Promise<void> {
    return this.deliver(type, Buffer.from(JSON.stringify(value)));
  }

  /** Sends a frame that is answered by `Renewed`. Resolves with that answer, or when no process listens any more. */
  deliver(type: number, payload: Uint8Array): Promise<void> {
    if (!this.#isListening || this.#child.channel === undefined) return Promise.resolve();
    const renewal = ++this.#renewals;
    return new Promise((resolve) => {
      const limit = setTimeout(
        () => this.kill(new Error('does not confirm what it was given')),
        RENEW_LIMIT_MS,
      );
      this.#renewing.set(renewal, () => {
        clearTimeout(limit);
        resolve();
      });
      this.send(type, renewal, payload);
    });
  }

  status(): ListenerProcessStatus {
    const { pid, uid, restarts } = this.#child;
    return { name: this.#options.name, pid, uid, isListening: this.#isListening, restarts };
  }

  accept(): void {
    if (this.#isWaiting) this.send(EdgeFrame.Accept, 0);
    this.#isWaiting = false;
  }

  drain({ limitMs, lingerMs = 0 }: DrainOptions = {}): Promise<void> {
    this.#isStopping = true;
    return this.#child.stop({
      farewell: (channel) => channel.send(EdgeFrame.Drain, lingerMs),
      graceMs:
        limitMs ?? Math.max(this.#options.maxDeadlineMs, this.#limits?.maxDeadlineMs ?? 0) + DRAIN_MARGIN_MS,
    });
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    return this.#child.stop();
  }

  /** Ends the process; another takes its place. */
  kill(error: Error): void {
    this.#child.kill(error);
  }

  send(type: number, id: number, ...parts: readonly Uint8Array[]): void {
    const channel = this.#child.channel;
    if (channel === undefined) return;
    if (channel.pendingBytes > MAX_PENDING_BYTES) this.kill(new Error('does not take its answers'));
    else channel.send(type, id, ...parts);
  }

  #configure(channel: FrameChannel): void {
    this.#configuredTls = this.#options.tls?.();
    const inherited: Inherited = {
      descriptors: this.#options.sockets.map((_, i) => FIRST_SOCKET + i),
      isWaiting: this.#isWaiting,
    };
    channel.send(
      EdgeFrame.Configure,
      0,
      Buffer.from(JSON.stringify({ ...this.#options.configure(), ...this.#limits, ...inherited })),
    );
  }

  /** A gateway may have been taken over: what it sends can end it, and nothing else. */
  #guardedFrame(type: number, id: number, payload: Buffer): void {
    try {
      this.#frame(type, id, payload);
    } catch (error) {
      this.kill(error instanceof Error ? error : new Error(String(error)));
    }
  }

  #frame(type: number, id: number, payload: Buffer): void {
    if (!this.#isListening && type !== EdgeFrame.Listening && type !== EdgeFrame.ListenFailed) {
      throw new ProtocolError(`frame of type ${type} before it listens`);
    }
    switch (type) {
      case EdgeFrame.Refused: {
        const reason = REFUSALS.find((known) => known === payload.toString('utf8'));
        if (reason === undefined) throw new ProtocolError('refused for a reason that there is not');
        if (this.#options.onRefused === undefined) throw new ProtocolError('counts what nobody asked for');
        this.#options.onRefused(reason, id);
        return;
      }
      case EdgeFrame.Renewed: {
        const renewed = this.#renewing.get(id);
        if (renewed === undefined) throw new ProtocolError('renewed what it was not given');
        this.#renewing.delete(id);
        renewed();
        return;
      }
      case EdgeFrame.Listening:
        this.#listening(payload);
        return;
      case EdgeFrame.ListenFailed:
        this.#listenFailed(payload);
        return;
      default:
        this.#options.onFrame(type, id, payload);
    }
  }

  #listening(payload: Buffer): void {
    const bound = JSON.parse(payload.toString('utf8')) as Bound;
    if (this.#isListening || typeof bound.address !== 'string' || !Number.isInteger(bound.port)) {
      throw new ProtocolError('does not say where it listens');
    }
    this.#options.onListening?.(bound);
    this.#isListening = true;
    // Renewed while it was starting.
    const tls = this.#options.tls?.();
    if (tls !== undefined && tls !== this.#configuredTls) void this.renewCertificates(tls);
    if (this.#limits !== undefined) void this.setLimits(this.#limits);
    this.#log('info', 'listening', { address: bound.address, port: bound.port });
    this.#started?.resolve(bound);
    this.#started = undefined;
  }

  #listenFailed(payload: Buffer): void {
    const { code, message, isPages } = JSON.parse(payload.toString('utf8')) as {
      code: string;
      message: string;
      isPages?: boolean;
    };
    const error = cannotListen(this.#options.sockets.at(isPages === true ? -1 : 0)!, { code, message });
    this.#log('error', error.message);
    this.#started?.reject(error);
    this.#started = undefined;
  }

  #exited({ code, signal, error }: ChildExit): void {
    this.#isListening = false;
    for (const renewed of this.#renewing.values()) renewed();
    this.#renewing.clear();
    this.#options.onExit();
    const how = error?.message ?? (signal === null ? `exit code ${code}` : signal);
    if (!this.#isStopping) this.#log('error', `gateway ended: ${how}`);
    this.#started?.reject(new GatewayError(`${this.#options.name} ended before it listened: ${how}`));
    this.#started = undefined;
  }

  #log(level: LogLevel, message: string, fields: Record<string, string | number> = {}): void {
    this.#options.log(level, message, { process: this.#options.name, ...fields });
  }
}
