/** Forwards calls to the broker and returns its responses, enforcing global limits and fairness between workloads. */

import {
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  status,
} from '@grpc/grpc-js';
import { type FrameChannel, TIMED } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { InFlightRequests } from '../../../../hsm-adapters/processes/in-flight-requests.ts';
import { countLargeBuffer, discard } from '../../../../hsm-adapters/processes/memory-tuning.ts';
import type { Method } from '../../../base/methods.ts';
import { FairQueue } from '../../../common/fair-queue.ts';
import {
  clientOf,
  FAILURE_HEADER_BYTES,
  type GatewayConfiguration,
  GatewayFrame,
  MAX_METADATA_BYTES,
  REQUEST_HEADER_BYTES,
} from '../protocol.ts';
import type { ConnectionLifetimes } from './connection-lifetimes.ts';
import { type IncomingStreams, PREFIX_BYTES } from './incoming-streams.ts';
import type { Connection, Listener } from './listener.ts';
import {
  type CallFailure,
  countsGuesses,
  DEADLINE,
  DRAINING,
  failure,
  refersElsewhere,
  rejectsCertificate,
  setRetryPushback,
  TOO_LARGE,
} from './local-failures.ts';
import {
  type CallContext,
  type CallHost,
  MAX_PAYLOAD_BYTES,
  type OpenCall,
  StreamCall,
  UnaryCall,
} from './open-calls.ts';
import { ResponseTransport, ShedCalls } from './response-transport.ts';
import { Timing } from './timing.ts';

/** Pending requests across all connections. This is about one second of the broker's typical throughput. */
const MAX_IN_FLIGHT = 16_384;
/** Pending watch calls, counted separately. Matches the number of connections, and is the broker's own limit. */
const MAX_WATCHES = 4_096;
/** A workload with more watches than this may use only half of `MAX_WATCHES`, so it cannot starve the others. */
const FEW_WATCHES = 64;
/** Bytes that the broker has not read from the pipe. Above this, the broker is considered overloaded. */
const MAX_PENDING_BYTES = 32 << 20;
/** The broker enforces deadlines itself. This is a fallback for an unresponsive broker. */
const DEADLINE_GRACE_MS = 1_000;

/** The time that a client gets to notice a GOAWAY before its retry. */
const GOAWAY_ARRIVAL_MS = 100;

/** Once this many bytes are unread, new requests wait in the gateway's fair queue. */
const PIPE_BYTES = 256 << 10;
const BACKLOG_MS = 1;
/** In flight per workload at any load. They fit: the broker accepts twice `MAX_IN_FLIGHT` and 4,096 connections. */
const GUARANTEED_REQUESTS = 3;

interface PendingRequest {
  readonly call: OpenCall;
  readonly context: CallContext;
  /** `performance.now()`, milliseconds. */
  readonly deadline: number;
  /** Also `performance.now()`. Undefined if tracing is off. */
  readonly arrivedAt: number | undefined;
  /** Cleared when sent or cancelled, because a cancelled payload no longer counts against any limit. */
  payload: Buffer | undefined;
}

interface QueuedRequest {
  readonly id: number;
  readonly waiting: PendingRequest;
}

/**
 * Handles a gateway's gRPC calls. Each request message becomes a Request frame without being decoded, and each Reply or
 * Failure frame becomes a response.
 *
 * It runs as a terminal server interceptor, below grpc-js's call objects. Their event emitter and two object streams
 * would cost more per message than everything in this file.
 *
 * Invariants:
 * - An id is in `#waiting` exactly while a client still wants the broker's response.
 * - A stream has at most `maxStreamInFlight` messages that are pending or whose responses the client has not read.
 */
export class Calls implements CallHost {
  readonly configuration: GatewayConfiguration;
  readonly #channel: Pick<FrameChannel, 'send' | 'pendingBytes'>;
  readonly #listener: Pick<Listener, 'find'>;
  readonly #incomingStreams: Pick<IncomingStreams, 'take' | 'leave'>;
  readonly #lifetimes: Pick<ConnectionLifetimes, 'retireSoon'>;
  readonly #shed: ShedCalls;
  readonly #waiting = new InFlightRequests<PendingRequest>();
  readonly #open = new InFlightRequests<OpenCall>();
  readonly #header = Buffer.alloc(REQUEST_HEADER_BYTES);
  readonly #backlog = new FairQueue<QueuedRequest>(() => 1);
  readonly #timing: Timing;
  #timer: NodeJS.Timeout | undefined;
  #watches = 0;
  #draining = false;

  constructor(
    configuration: GatewayConfiguration,
    channel: Pick<FrameChannel, 'send' | 'pendingBytes'>,
    listener: Pick<Listener, 'find'>,
    incomingStreams: Pick<IncomingStreams, 'take' | 'leave'>,
    lifetimes: Pick<ConnectionLifetimes, 'retireSoon'>,
  ) {
    this.#lifetimes = lifetimes;
    this.configuration = configuration;
    this.#channel = channel;
    this.#shed = new ShedCalls(channel);
    this.#listener = listener;
    this.#incomingStreams = incomingStreams;
    this.#timing = new Timing(channel);
  }

  /** Handles every call of `methods`, which is keyed by path. No registered handler runs. */
  interceptor(methods: ReadonlyMap<string, Method>): ServerInterceptor {
    return (definition, call) =>
      new ServerInterceptingCall(call, {
        // Never calls `next`, so no higher layer sees the call.
        start: () => this.#start(methods.get(definition.path), call),
      });
  }

  isCongested({ method, connection: { workload } }: CallContext): boolean {
    if (this.#channel.pendingBytes > MAX_PENDING_BYTES) return true;
    if (method.isWatch)
      return this.#watches >= (workload.watches > FEW_WATCHES ? MAX_WATCHES / 2 : MAX_WATCHES);
    return this.#waiting.size - this.#watches >= MAX_IN_FLIGHT && workload.requests > GUARANTEED_REQUESTS;
  }

  submit(call: OpenCall, context: CallContext, payload: Buffer, deadline: number): number | CallFailure {
    if (context.connection.refusal !== undefined) return context.connection.refusal;
    if (payload.length > MAX_PAYLOAD_BYTES) return TOO_LARGE;
    const now = performance.now();
    if (deadline <= now) return DEADLINE;
    const since = context.method.streaming ? now : (context.incoming.at ?? now);
    const arrivedAt = this.configuration.isTracing === true ? since : undefined;
    const waiting: PendingRequest = { call, context, deadline, arrivedAt, payload };
    const id = this.#waiting.add(waiting);
    if (context.method.isWatch) this.#watches += 1;
    if (this.#backlog.size === 0 && this.#channel.pendingBytes < PIPE_BYTES) this.#send({ id, waiting });
    else {
      this.#backlog.push(context.connection.workload.share, { id, waiting });
      this.#timer ??= setTimeout(this.#sendBacklog, BACKLOG_MS);
    }
    return id;
  }

  #send({ id, waiting }: QueuedRequest): void {
    const { context, deadline, arrivedAt, payload } = waiting;
    // The request was cancelled while queued.
    if (payload === undefined) return;
    waiting.payload = undefined;
    this.#header.writeUInt32BE(context.connection.number, 0);
    this.#header.writeUInt8(context.method.number, 4);
    this.#header.writeUInt32BE(Math.max(0, Math.ceil(deadline - performance.now())), 5);
    const { credential = '', proof = '', traceparent } = context.incoming;
    const isPlain = (credential === '' && proof === '') || this.configuration.role === 'control';
    const type = isPlain ? GatewayFrame.Request : GatewayFrame.RequestWithMetadata;
    const parts = isPlain
      ? [this.#header, payload]
      : [this.#header, withLength(credential), withLength(proof), payload];
    if (arrivedAt === undefined) this.#channel.send(type, id, ...parts);
    else this.#channel.send(type | TIMED, id, this.#timing.arrival(arrivedAt, traceparent), ...parts);
    // HTTP/2 delivered the message in pieces, which share their memory with other streams.
    countLargeBuffer(payload.length);
    // grpc-js joined the message and its prefix in a buffer of their own, which the channel has now copied.
    discard(payload, PREFIX_BYTES);
  }

  /** Sends queued requests round-robin by workload, as fast as the broker reads them. */
  readonly #sendBacklog = (): void => {
    this.#timer = undefined;
    while (this.#channel.pendingBytes < PIPE_BYTES && this.#backlog.take(this.#sendIfWanted));
    if (this.#backlog.size > 0) this.#timer = setTimeout(this.#sendBacklog, BACKLOG_MS);
  };

  readonly #sendIfWanted = (unsent: QueuedRequest): boolean => {
    this.#send(unsent);
    return true;
  };

  get unsent(): number {
    return this.#backlog.size;
  }

  #take(id: number): PendingRequest | undefined {
    const waiting = this.#waiting.take(id);
    if (waiting?.context.method.isWatch) this.#watches -= 1;
    return waiting;
  }

  cancel(id: number): void {
    const waiting = this.#take(id);
    if (waiting === undefined) return;
    if (waiting.payload === undefined) this.#channel.send(GatewayFrame.Cancel, id);
    else waiting.payload = undefined;
  }

  /** Handles a Reply frame. A late reply is ignored. */
  reply(id: number, payload: Buffer): void {
    const waiting = this.#take(id);
    waiting?.call.answered(id, payload);
    if (waiting?.arrivedAt !== undefined) this.#timing.departed(id);
  }

  fail(id: number, payload: Buffer): void {
    const waiting = this.#take(id);
    if (waiting === undefined) return;
    const messageEnd = FAILURE_HEADER_BYTES + payload.readUInt16BE(5);
    const message = payload.toString('utf8', FAILURE_HEADER_BYTES, messageEnd);
    const { connection } = waiting.context;
    const statusBytes = payload.subarray(messageEnd);
    const why = failure(payload.readUInt8(0), message, statusBytes);
    if (why.code === status.UNAUTHENTICATED && rejectsCertificate(statusBytes)) {
      connection.isCertificateRejected = true;
    }
    const isReferred = why.code === status.UNAVAILABLE && refersElsewhere(statusBytes);
    // Another member can serve at once, so the retry waits only until it would use a new connection.
    const retryAfterMs = isReferred
      ? this.#lifetimes.retireSoon(connection) + Math.round(GOAWAY_ARRIVAL_MS * (1 + Math.random()))
      : payload.readInt32BE(1);
    if (countsGuesses(statusBytes)) {
      setRetryPushback(why, undefined);
    } else if (retryAfterMs >= 0) {
      // Disable a retry past the deadline. A client would wait anyway and report only a timeout.
      const isInTime = performance.now() + retryAfterMs < waiting.deadline;
      setRetryPushback(why, isInTime ? retryAfterMs : undefined);
    }
    waiting.call.failed(id, why);
    if (waiting.arrivedAt !== undefined) this.#timing.departed(id);
  }

  /** Fails the pending requests of a connection with its `refusal`, which also fails its later ones. */
  refuse(connection: Connection): void {
    const { refusal } = connection;
    if (refusal === undefined) return;
    for (const [id, { call, context }] of this.#waiting) {
      if (context.connection !== connection) continue;
      this.cancel(id);
      call.failed(id, refusal);
    }
  }

  /** Call about twice a second. */
  sweep(now: number): void {
    this.#shed.flush();
    for (const [id, { call, deadline, context, payload }] of this.#waiting) {
      // Repeat it at each sweep, because the broker may not have begun the request yet.
      if (context.connection.isRetired && payload === undefined) this.#channel.send(GatewayFrame.EndWait, id);
      if (now - deadline < DEADLINE_GRACE_MS) continue;
      this.cancel(id);
      call.failed(id, DEADLINE);
    }
    this.#backlog.sweep(({ waiting }) => waiting.payload === undefined);
    for (const [, call] of this.#open) call.sweep(now);
    this.#timing.flush();
  }

  /** Makes streams stop reading and end once their pending requests complete. */
  drain(): void {
    this.#draining = true;
    for (const [, call] of this.#open) call.drain(DRAINING);
  }

  opened(call: OpenCall): number {
    return this.#open.add(call);
  }

  ended(place: number, { incoming }: CallContext): void {
    this.#open.take(place);
    this.#incomingStreams.leave(incoming.stream);
  }

  #start(method: Method | undefined, call: ServerInterceptingCallInterface): void {
    const incoming = this.#incomingStreams.take();
    const connection = this.#listener.find(call.getConnectionInfo());
    // The lookup fails only for a connection that has just closed.
    if (method === undefined || connection === undefined) {
      call.sendStatus({ code: status.CANCELLED, details: 'connection is closed' });
      return;
    }
    const client = connection.hasSentRequest ? '' : clientOf(incoming.userAgent);
    if (client !== '') this.#channel.send(GatewayFrame.Client, connection.number, Buffer.from(client));
    connection.hasSentRequest = true;
    const context = { connection, method, incoming, callDeadline: Number(call.getDeadline()) };
    const answering = new ResponseTransport(call, method, this.#shed);
    if (!method.streaming) call.start(new UnaryCall(this, answering, context));
    else if (this.#draining) call.sendStatus(DRAINING);
    else call.start(new StreamCall(this, answering, context));
  }
}

/** Replaces an oversized value with a malformed one, so the broker rejects it specifically and audits that. */
function withLength(value: string): Buffer {
  const text = value.length > MAX_METADATA_BYTES ? 'too long' : value;
  const bytes = Buffer.allocUnsafe(2 + text.length);
  bytes.writeUInt16BE(text.length);
  bytes.write(text, 2, 'latin1');
  return bytes;
}
