/** Supervises one gateway of any kind. Frames that it does not handle go to the owner; unexpected ones kill it. */

import {
  type ChildExit,
  type ChildUser,
  type RestartPolicy,
  SupervisedChild,
} from '../../../../hsm-adapters/processes/child-process.ts';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { entryUrl } from '../../../../hsm-adapters/processes/isolation.ts';
import { KEEP_HEAP_WHEN_IDLE, MALLOC_THRESHOLDS } from '../../../../hsm-adapters/processes/memory-tuning.ts';
import type { Shortage } from '../../../common/alarms/lasting-shortage.ts';
import type { Log, LogLevel } from '../../../common/telemetry/log.ts';
import {
  type Capacity,
  GatewayFrame,
  type GatewayLimits,
  type InheritedSockets,
  REFUSALS,
  type Refusal,
  type TlsMaterial,
} from '../protocol.ts';
import { CapacityWatch } from './capacity-watch.ts';
import { cannotListen, GatewayError, type ListeningSocket } from './listening-sockets.ts';

/** A frame that a correct gateway never sends. It kills that process and affects nothing else. */
export class ProtocolError extends Error {
  override readonly name = 'ProtocolError';
}

/**
 * These settings cut a loaded gateway's resident memory from 230 to 150 MiB without slowing it. One thread does the
 * work, so one malloc arena is enough. Most garbage is short-lived, so the young generation is sized to fit the CPU
 * caches. Closed connections are old-generation garbage, which V8 by default collects only far above 32 MiB and then at
 * up to four times the live size.
 */
const LOW_MEMORY = {
  flags: [
    '--max-semi-space-size=4',
    '--initial-old-space-size=32',
    '--heap-growing-percent=60',
    KEEP_HEAP_WHEN_IDLE,
  ],
  env: { MALLOC_ARENA_MAX: '1', ...MALLOC_THRESHOLDS, UV_THREADPOOL_SIZE: '1' },
} as const;

/** A stopped gateway is a full outage, so it restarts with a shorter backoff than other processes. */
const RESTARTS: RestartPolicy = { firstDelayMs: 50, maxDelayMs: 1_000, healthyAfterMs: 30_000 };

/** A gateway that leaves more than this unread in its pipe is killed. */
const MAX_PENDING_BYTES = 128 << 20;
const DRAIN_MARGIN_MS = 2_000;
/** A gateway that does not acknowledge in time is replaced, so that it cannot block the next reload. */
const RENEW_LIMIT_MS = 20_000;
/** The first descriptor after the standard streams, the pipe and the lifeline. */
const FIRST_SOCKET = 5;

export interface DrainOptions {
  /** The process is killed after this long. Defaults to its maximum deadline plus a margin. */
  readonly limitMs?: number | undefined;
  /** How long to wait for connections that are mid-handshake or idle between HTTP/1.1 requests. Defaults to 0. */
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
  /** Set while it drops new connections for lack of capacity. */
  readonly shortage?: Shortage<Capacity> | undefined;
}

interface ListenerProcessOptions {
  /** The role shown in the process's arguments and to operators. */
  readonly role: string;
  readonly name: string;
  /** The entry file, relative to `root` and without its extension. */
  readonly program: string;
  readonly flags: readonly string[];
  /** The user that the process switches to. Undefined keeps the broker's user. */
  readonly user: ChildUser | undefined;
  readonly root: string;
  readonly restartPolicy?: RestartPolicy | undefined;
  readonly log: Log;
  readonly maxDeadlineMs: number;
  /** Returns the current certificates. Absent for plain HTTP. */
  readonly tls?: () => TlsMaterial;
  /** Returns the configuration for a newly started process, including the current result of `tls`. */
  readonly configure: () => object;
  /** The main socket, then the pages' socket. They must stay open while the process can be restarted. */
  readonly sockets: readonly ListeningSocket[];
  readonly isWaiting?: boolean | undefined;
  /** Until it resolves, a process only loads its code: it gets no configuration, and does not listen. */
  readonly mayListen?: Promise<unknown> | undefined;
  /** Reports refusals since the last report. If absent, a Refused frame is a protocol error. */
  readonly onRefused?: (reason: Refusal, count: number) => void;
  /** Handles all other frames once the process is listening. @throws ProtocolError, which kills the process */
  readonly onFrame: (type: number, id: number, payload: Buffer) => void;
  /** @throws ProtocolError if `bound` is incomplete */
  readonly onListening?: ((bound: Bound) => void) | undefined;
  readonly onExit: () => void;
}

export class ListenerProcess {
  readonly #options: ListenerProcessOptions;
  readonly #child: SupervisedChild;
  readonly #capacity = new CapacityWatch({
    setSockets: (count) => this.send(GatewayFrame.Sockets, count),
    log: (level, message) => this.#log(level, `${this.#options.name} ${message}`),
  });
  #configuredTls: TlsMaterial | undefined;
  /** Undefined until `setLimits` overrides the configuration. */
  #limits: GatewayLimits | undefined;
  #renewals = 0;
  /** Updates that the process has not acknowledged, by frame id. */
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
        flags: [...flags, ...LOW_MEMORY.flags],
        env: LOW_MEMORY.env,
        cwd: '/',
        sockets: options.sockets.map(({ descriptor }) => descriptor),
        user,
      },
      {
        started: (channel) => this.#configureWhenAllowed(channel),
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

  /** Resolves when all new connections use the certificates. A starting process gets them at startup. */
  renewCertificates(tls: TlsMaterial): Promise<void> {
    return this.#renew(GatewayFrame.Certificates, tls);
  }

  /** Resolves when the limits apply, like `renewCertificates`. */
  setLimits(limits: GatewayLimits): Promise<void> {
    this.#limits = limits;
    this.#capacity.noteLimits(limits);
    return this.#renew(GatewayFrame.Limits, limits);
  }

  #renew(type: number, value: object): Promise<void> {
    return this.deliver(type, Buffer.from(JSON.stringify(value)));
  }

  /** Sends a frame that `Renewed` acknowledges. Resolves on the acknowledgement, or when no process is listening. */
  deliver(type: number, payload: Uint8Array): Promise<void> {
    if (!this.#isListening || this.#child.channel === undefined) return Promise.resolve();
    const renewal = ++this.#renewals;
    return new Promise((resolve) => {
      const limit = setTimeout(
        () => this.kill(new Error('did not acknowledge an update in time')),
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
    const { shortage } = this.#capacity;
    return { name: this.#options.name, pid, uid, isListening: this.#isListening, restarts, shortage };
  }

  accept(): void {
    if (this.#isWaiting) this.send(GatewayFrame.Accept, 0);
    this.#isWaiting = false;
  }

  drain({ limitMs, lingerMs = 0 }: DrainOptions = {}): Promise<void> {
    this.#isStopping = true;
    return this.#child.stop({
      requestShutdown: (channel) => channel.send(GatewayFrame.Drain, lingerMs),
      graceMs:
        limitMs ?? Math.max(this.#options.maxDeadlineMs, this.#limits?.maxDeadlineMs ?? 0) + DRAIN_MARGIN_MS,
    });
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    return this.#child.stop();
  }

  /** Kills the process, which is then restarted. */
  kill(error: Error): void {
    this.#child.kill(error);
  }

  send(type: number, id: number, ...parts: readonly Uint8Array[]): void {
    const channel = this.#child.channel;
    if (channel === undefined) return;
    if (channel.pendingBytes > MAX_PENDING_BYTES) this.kill(new Error('is not reading its pipe'));
    else channel.send(type, id, ...parts);
  }

  #configureWhenAllowed(channel: FrameChannel): void {
    const { mayListen } = this.#options;
    if (mayListen === undefined) {
      this.#configure(channel);
      return;
    }
    const configure = (): void => {
      if (this.#child.channel === channel) this.#configure(channel);
    };
    // After a rejection, the owner stops the process.
    mayListen.then(configure, () => undefined);
  }

  #configure(channel: FrameChannel): void {
    this.#configuredTls = this.#options.tls?.();
    const inherited: InheritedSockets = {
      descriptors: this.#options.sockets.map((_, i) => FIRST_SOCKET + i),
      isWaiting: this.#isWaiting,
    };
    channel.send(
      GatewayFrame.Configure,
      0,
      Buffer.from(JSON.stringify({ ...this.#options.configure(), ...this.#limits, ...inherited })),
    );
  }

  /** A gateway may be compromised, so an error while handling its frame only kills that gateway. */
  #guardedFrame(type: number, id: number, payload: Buffer): void {
    try {
      this.#frame(type, id, payload);
    } catch (error) {
      this.kill(error instanceof Error ? error : new Error(String(error)));
    }
  }

  #frame(type: number, id: number, payload: Buffer): void {
    if (!this.#isListening && type !== GatewayFrame.Listening && type !== GatewayFrame.ListenFailed) {
      throw new ProtocolError(`frame of type ${type} before it listens`);
    }
    switch (type) {
      case GatewayFrame.Refused: {
        const reason = REFUSALS.find((known) => known === payload.toString('utf8'));
        if (reason === undefined) throw new ProtocolError('reported refusals with an unknown reason');
        if (this.#options.onRefused === undefined)
          throw new ProtocolError('sent an unexpected Refused frame');
        this.#options.onRefused(reason, id);
        return;
      }
      case GatewayFrame.Renewed: {
        const renewed = this.#renewing.get(id);
        if (renewed === undefined) throw new ProtocolError('acknowledged an update that was not sent');
        this.#renewing.delete(id);
        renewed();
        return;
      }
      case GatewayFrame.Full:
        this.#full(id, payload);
        return;
      case GatewayFrame.Listening:
        this.#listening(payload);
        return;
      case GatewayFrame.ListenFailed:
        this.#listenFailed(payload);
        return;
      default:
        this.#options.onFrame(type, id, payload);
    }
  }

  #full(limit: number, payload: Buffer): void {
    if (this.#options.onRefused === undefined) throw new ProtocolError('sent an unexpected Full frame');
    if (!this.#capacity.report(limit, payload)) throw new ProtocolError('reported an unknown capacity');
  }

  #listening(payload: Buffer): void {
    const bound = JSON.parse(payload.toString('utf8')) as Bound;
    if (this.#isListening || typeof bound.address !== 'string' || !Number.isInteger(bound.port)) {
      throw new ProtocolError('reported an invalid listening address');
    }
    this.#options.onListening?.(bound);
    this.#isListening = true;
    this.#capacity.start(this.#child.pid);
    // Apply updates that arrived during startup.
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
    this.#capacity.stop();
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
