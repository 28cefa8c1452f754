/** Tracks the connections, requests and page calls of one workload or control gateway across its restarts. */

import { TIMED } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { gatewayFlags } from '../../../../hsm-adapters/processes/isolation.ts';
import { TransientMap } from '../../../../hsm-adapters/processes/transient-map.ts';
import { PLACES, type Place } from '../../../../policy/names/share.ts';
import { type Method, maxDeadlineOf, methodByNumber, methodsOf } from '../../../base/methods.ts';
import type { RequestTrace } from '../../../common/telemetry/traces/request-trace.ts';
import {
  ARRIVAL_BYTES,
  clientOf,
  FAILURE_HEADER_BYTES,
  type GatewayConfiguration,
  GatewayFrame,
  type GatewayLimits,
  REQUEST_HEADER_BYTES,
  SHED_REASONS,
  type TlsMaterial,
} from '../protocol.ts';
import type { GatewayOptions, Responder } from './gateway-supervisor.ts';
import { HangWatch } from './hang-watch.ts';
import {
  type Bound,
  type DrainOptions,
  ListenerProcess,
  type ListenerProcessStatus,
  ProtocolError,
} from './listener-process.ts';
import type { ListeningSocket } from './listening-sockets.ts';
import { PageCallHandler } from './page-call-handler.ts';
import { readPeer, readRefusedClient, readRefusedPeer, traceOf, withMetadata } from './payloads.ts';
import { PendingTraces } from './pending-traces.ts';

/** Twice a correct gateway's limit on requests in flight. */
const MAX_WAITING = 32_768;
/** Response bytes per frame. Must stay below `MAX_FRAME_BYTES`. */
const REPLY_PART_BYTES = 2 << 20;

/** Counts every gateway process that this broker has started. */
let instances = 0;
const CONNECTIONS_PER_INSTANCE = 2 ** 32;

export interface SharedListenerState {
  readonly options: GatewayOptions;
  tls: TlsMaterial;
  readonly socket: ListeningSocket;
  readonly pagesSocket: ListeningSocket | undefined;
  readonly mayListen?: Promise<unknown> | undefined;
}

export class GatewayProcess {
  readonly #shared: SharedListenerState;
  readonly #options: GatewayOptions;
  readonly #process: ListenerProcess;
  /** The open connections, each with the content of its latest Place frame. */
  readonly #open = new Map<number, Place | undefined>();
  /** The SPIFFE ID of each open connection for which an Attested frame was sent. */
  readonly #attested = new Map<number, string>();
  readonly #waiting = new TransientMap<number, Reply>();
  readonly #pendingTraces = new PendingTraces();
  readonly #pages: PageCallHandler | undefined;
  readonly #hangs = new HangWatch({
    ping: () => this.#process.send(GatewayFrame.Ping, 0),
    kill: (error) => this.#process.kill(error),
  });
  #instance = 0;
  #maxDeadlineMs: number;
  /** The highest `maxConnections` so far, because lowering the limit closes no connection. */
  #peakMaxConnections: number;
  #onDraining: (() => void) | undefined;

  constructor(shared: SharedListenerState, index: number) {
    this.#shared = shared;
    this.#options = shared.options;
    const { root, user, restartPolicy, onPage, onRefused, log, configuration } = this.#options;
    const { role, pages, maxDeadlineMs } = configuration;
    this.#maxDeadlineMs = maxDeadlineMs;
    this.#peakMaxConnections = configuration.maxConnections;
    this.#pages =
      onPage === undefined || pages === undefined
        ? undefined
        : new PageCallHandler(onPage, (id, answer) =>
            this.#process.send(GatewayFrame.PageResponse, id, answer),
          );
    this.#process = new ListenerProcess({
      role: role === 'workload' ? 'gateway' : 'control-gateway',
      name: role === 'workload' ? `gateway-${index + 1}` : 'control-gateway',
      program: 'broker/api/gateway/child/gateway',
      flags: gatewayFlags(root),
      user,
      root,
      restartPolicy,
      log,
      maxDeadlineMs,
      tls: () => shared.tls,
      configure: () => this.#configuration(shared.tls),
      sockets: [shared.socket, ...(shared.pagesSocket === undefined ? [] : [shared.pagesSocket])],
      isWaiting: this.#options.isWaiting,
      mayListen: shared.mayListen,
      onRefused,
      onFrame: (type, id, payload) => this.#frame(type, id, payload),
      onListening: ({ pagesPort }) => {
        if (Number.isInteger(pagesPort) !== (this.#pages !== undefined)) {
          throw new ProtocolError('reported an invalid port for the pages');
        }
        this.#hangs.start();
      },
      onExit: () => this.#exited(),
    });
  }

  start(): Promise<Bound> {
    return this.#process.start();
  }

  reject(connection: number, reason: string): void {
    const local = connection - this.#instance * CONNECTIONS_PER_INSTANCE;
    if (this.#open.has(local)) this.#process.send(GatewayFrame.Reject, local, Buffer.from(reason));
  }

  attested(connection: number, spiffeId: string): void {
    const local = connection - this.#instance * CONNECTIONS_PER_INSTANCE;
    if (!this.#open.has(local) || this.#attested.has(local)) return;
    this.#attested.set(local, spiffeId);
    this.#place(local);
    this.#process.send(GatewayFrame.Attested, local, Buffer.from(spiffeId));
  }

  placeAll(): void {
    for (const local of this.#open.keys()) this.#place(local);
  }

  #place(local: number): void {
    const place = this.#options.placeOf?.(this.#global(local), this.#attested.get(local)) ?? 'inside';
    if (this.#open.get(local) === place) return;
    this.#open.set(local, place);
    this.#process.send(GatewayFrame.Place, local, Buffer.of(PLACES.indexOf(place)));
  }

  renewCertificates(tls: TlsMaterial): Promise<void> {
    return this.#process.renewCertificates(tls);
  }

  setLimits(limits: GatewayLimits): Promise<void> {
    this.#maxDeadlineMs = limits.maxDeadlineMs;
    this.#peakMaxConnections = Math.max(this.#peakMaxConnections, limits.maxConnections);
    return this.#process.setLimits(limits);
  }

  status(): ListenerProcessStatus {
    const status = this.#process.status();
    return { ...status, isListening: status.isListening && !this.#hangs.hasHung };
  }

  accept(): void {
    this.#process.accept();
  }

  /** Starts draining. Resolves when the process has sent GOAWAY or exited. */
  goAway(options: DrainOptions): Promise<void> {
    return new Promise((resolve) => {
      this.#onDraining = resolve;
      void this.#process.drain(options).then(resolve);
    });
  }

  stop(): Promise<void> {
    return this.#process.stop();
  }

  #configuration(tls: TlsMaterial): GatewayConfiguration {
    this.#instance = ++instances;
    const { options, socket, pagesSocket } = this.#shared;
    const { pages } = options.configuration;
    return {
      ...options.configuration,
      port: socket.port,
      ...(pages === undefined ? {} : { pages: { ...pages, port: pagesSocket?.port ?? pages.port } }),
      tls,
    };
  }

  #frame(type: number, id: number, payload: Buffer): void {
    switch (type) {
      case GatewayFrame.Request:
      case GatewayFrame.RequestWithMetadata:
        this.#request(id, payload, type === GatewayFrame.RequestWithMetadata);
        return;
      case GatewayFrame.Request | TIMED:
      case GatewayFrame.RequestWithMetadata | TIMED:
        this.#request(
          id,
          payload.subarray(ARRIVAL_BYTES),
          type !== (GatewayFrame.Request | TIMED),
          traceOf(payload),
        );
        return;
      case GatewayFrame.Departed:
        this.#pendingTraces.onDeparted(payload);
        return;
      case GatewayFrame.Cancel:
        this.#cancelled(id);
        return;
      case GatewayFrame.EndWait:
        this.#endWait(id);
        return;
      case GatewayFrame.Open:
        this.#opened(id, payload);
        return;
      case GatewayFrame.Client:
        if (!this.#open.has(id))
          throw new ProtocolError('reported the client of a connection that is not open');
        this.#options.onClient?.(this.#global(id), clientOf(payload.toString('latin1', 0, 64)));
        return;
      case GatewayFrame.Closed:
        if (!this.#open.delete(id)) throw new ProtocolError('closed a connection that is not open');
        this.#attested.delete(id);
        this.#options.onClosed(this.#global(id));
        return;
      case GatewayFrame.RefusedPeer:
        this.#options.onRefusedPeer(readRefusedPeer(payload));
        return;
      case GatewayFrame.RefusedClient:
        this.#options.onRefusedClient?.(readRefusedClient(payload));
        return;
      case GatewayFrame.Ping:
        this.#hangs.answered();
        return;
      case GatewayFrame.Shed:
        this.#shed(id, payload);
        return;
      case GatewayFrame.Draining:
        if (this.#onDraining === undefined) throw new ProtocolError('started draining without a Drain frame');
        this.#onDraining();
        return;
      case GatewayFrame.PageCall:
        if (this.#pages === undefined) throw new ProtocolError('page call on a listener without pages');
        this.#pages.call(id, payload);
        return;
      default:
        throw new ProtocolError(`frame of unknown type ${type}`);
    }
  }

  #shed(count: number, payload: Buffer): void {
    const method = methodByNumber(payload.readUInt8(0));
    const reason = SHED_REASONS.find((known) => known === payload.toString('latin1', 1));
    if (method === undefined || !this.#admits(method) || reason === undefined)
      throw new ProtocolError('reported shed calls with an invalid method or reason');
    this.#options.onShed?.(method, reason, count);
  }

  #cancelled(id: number): void {
    const reply = this.#waiting.take(id);
    // The response may already have been sent.
    if (reply === undefined) {
      this.#pendingTraces.end(id);
      return;
    }
    this.#abandon(reply);
  }

  #endWait(id: number): void {
    const reply = this.#waiting.get(id);
    if (reply !== undefined) this.#options.onEndWait?.(reply);
  }

  #abandon(reply: Reply): void {
    const { trace } = reply;
    if (trace !== undefined) trace.reason ??= 'CANCELLED';
    if (trace?.answered()) trace.departed();
    this.#options.onCancel(reply);
  }

  #opened(id: number, payload: Buffer): void {
    if (this.#open.has(id)) throw new ProtocolError('opened a connection twice');
    // Allow twice the limit, because a Closed frame may arrive after the next Open.
    if (this.#open.size >= 2 * this.#peakMaxConnections)
      throw new ProtocolError('exceeded the connection limit');
    const peer = readPeer(payload);
    this.#open.set(id, undefined);
    this.#options.onOpen(this.#global(id), peer);
    this.#place(id);
  }

  #request(id: number, payload: Buffer, hasMetadata: boolean, trace?: RequestTrace): void {
    if (payload.length < REQUEST_HEADER_BYTES) throw new ProtocolError('request without its header');
    const connection = payload.readUInt32BE(0);
    const method = methodByNumber(payload.readUInt8(4));
    if (method === undefined || !this.#admits(method))
      throw new ProtocolError('request for a method that this listener does not serve');
    if (!this.#open.has(connection)) throw new ProtocolError('request on a connection that is not open');
    if (this.#waiting.has(id)) throw new ProtocolError('request id is already in use');
    if (this.#waiting.size >= MAX_WAITING) throw new ProtocolError('too many requests in flight');
    const left = Math.min(payload.readUInt32BE(5), maxDeadlineOf(method.path, this.#maxDeadlineMs));
    if (hasMetadata && this.#options.configuration.role === 'control')
      throw new ProtocolError('credential or proof on the control listener');
    const plain = {
      connection: this.#global(connection),
      method: method.number,
      deadline: performance.now() + left,
      payload: payload.subarray(REQUEST_HEADER_BYTES),
    };
    const request = hasMetadata ? withMetadata(plain) : plain;
    const reply = new Reply(this.#waiting, id, this.#process, this.#pendingTraces, trace);
    this.#waiting.set(id, reply);
    this.#options.onRequest(request, reply);
  }

  #admits(method: Method): boolean {
    return methodsOf(this.#options.configuration.role).includes(method);
  }

  #exited(): void {
    this.#hangs.stop();
    const waiting = this.#waiting.takeAll();
    const open = [...this.#open.keys()];
    this.#open.clear();
    this.#attested.clear();
    if (this.#pages !== undefined) {
      this.#pages.ended();
      this.#options.onPagesGone?.();
    }
    this.#pendingTraces.endAll();
    for (const reply of waiting) this.#abandon(reply);
    for (const id of open) this.#options.onClosed(this.#global(id));
  }

  #global(local: number): number {
    return this.#instance * CONNECTIONS_PER_INSTANCE + local;
  }
}

class Reply implements Responder {
  readonly trace: RequestTrace | undefined;
  readonly #waiting: TransientMap<number, Reply>;
  readonly #id: number;
  readonly #process: ListenerProcess;
  readonly #pendingTraces: PendingTraces;

  constructor(
    waiting: TransientMap<number, Reply>,
    id: number,
    process: ListenerProcess,
    pendingTraces: PendingTraces,
    trace: RequestTrace | undefined,
  ) {
    this.trace = trace;
    this.#pendingTraces = pendingTraces;
    this.#waiting = waiting;
    this.#id = id;
    this.#process = process;
  }

  ok(bytes: Uint8Array): void {
    if (!this.#claim()) return;
    let rest = bytes;
    while (rest.length > REPLY_PART_BYTES) {
      this.#process.send(GatewayFrame.ReplyPart, this.#id, rest.subarray(0, REPLY_PART_BYTES));
      rest = rest.subarray(REPLY_PART_BYTES);
    }
    this.#process.send(GatewayFrame.Reply, this.#id, rest);
  }

  fail(code: number, message: string, statusBytes: Uint8Array, retryAfterMs = -1): void {
    if (!this.#claim()) return;
    const text = Buffer.from(message);
    const header = Buffer.alloc(FAILURE_HEADER_BYTES);
    header.writeUInt8(code, 0);
    header.writeInt32BE(Math.min(retryAfterMs, 0x7fffffff), 1);
    header.writeUInt16BE(text.length, 5);
    this.#process.send(GatewayFrame.Failure, this.#id, header, text, statusBytes);
  }

  /** False if the request is already complete or cancelled, or its process has exited. Its id may have been reused. */
  #claim(): boolean {
    if (this.#waiting.get(this.#id) !== this) return false;
    if (this.trace !== undefined) this.#pendingTraces.await(this.#id, this.trace);
    this.#waiting.take(this.#id);
    return true;
  }
}
