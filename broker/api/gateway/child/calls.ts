/** Passes calls to the broker and answers back, within bounds for all callers together and with workloads in turn. */

import {
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  status,
} from '@grpc/grpc-js';
import { type FrameChannel, TIMED } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { UnderWay } from '../../../../hsm-adapters/processes/under-way.ts';
import { FairQueue } from '../../../common/fair-queue.ts';
import type { Method } from '../../../proto/methods.ts';
import {
  clientOf,
  EdgeFrame,
  FAILURE_HEADER_BYTES,
  type GatewayConfiguration,
  MAX_METADATA_BYTES,
  REQUEST_HEADER_BYTES,
} from '../protocol.ts';
import { Answering, ShedCalls } from './answering.ts';
import type { Arrivals } from './arrivals.ts';
import type { Listener } from './listener.ts';
import { type CallFailure, DEADLINE, DRAINING, failure, pushBack, TOO_LARGE } from './local-failures.ts';
import {
  type CallContext,
  type Desk,
  MAX_PAYLOAD_BYTES,
  type OpenCall,
  StreamCall,
  UnaryCall,
} from './open-calls.ts';
import { Timing } from './timing.ts';

/** Requests without an answer, over all connections: about what the broker can hold at its usual rate for a second. */
const MAX_IN_FLIGHT = 16_384;
/** Calls that wait for news, beside them: as many as there are connections. The broker takes no more. */
const MAX_WATCHES = 4_096;
/** Half of them are for workloads that have few: none keeps the others from hearing of their keys. */
const FEW_WATCHES = 64;
/** Bytes the broker has not taken yet; beyond, it is the broker that is slow. */
const MAX_PENDING_BYTES = 32 << 20;
/** The broker answers by the deadline itself; this is for a broker that does not. */
const DEADLINE_GRACE_MS = 1_000;

/** The broker has not taken so much yet: what comes now waits here, where workloads are served in turn. */
const PIPE_BYTES = 256 << 10;
const BACKLOG_MS = 1;
/** Of one workload, however much others have open. The broker takes twice what is in flight, and 4,096 connections. */
const ALWAYS_LET_IN = 3;

interface Waiting {
  readonly call: OpenCall;
  readonly context: CallContext;
  /** `performance.now()`, milliseconds. */
  readonly deadline: number;
  /** Likewise; undefined while nothing is traced. */
  readonly arrivedAt: number | undefined;
  /** Until it is sent. What was given up before is counted by nobody any more, and must not be held. */
  payload: Buffer | undefined;
}

interface Unsent {
  readonly id: number;
  readonly waiting: Waiting;
}

/**
 * The gRPC calls of one gateway: each request message becomes a Request frame, undecoded, and each Reply or Failure
 * frame an answer.
 *
 * They sit below grpc-js's call objects, as a server interceptor that passes nothing on: what an event emitter and
 * two object streams cost per message is more than all the rest of this file.
 *
 * Invariants:
 *   - an id is in `#waiting` exactly while the broker owes an answer that somebody still wants
 *   - a stream has at most `maxStreamInFlight` messages unanswered or answered and not yet taken by the client
 */
export class Calls implements Desk {
  readonly configuration: GatewayConfiguration;
  readonly #channel: Pick<FrameChannel, 'send' | 'pendingBytes'>;
  readonly #listener: Pick<Listener, 'find'>;
  readonly #arrivals: Pick<Arrivals, 'take' | 'leave'>;
  readonly #shed: ShedCalls;
  readonly #waiting = new UnderWay<Waiting>();
  readonly #open = new UnderWay<OpenCall>();
  readonly #header = Buffer.alloc(REQUEST_HEADER_BYTES);
  readonly #backlog = new FairQueue<Unsent>(() => 1);
  readonly #timing: Timing;
  #timer: NodeJS.Timeout | undefined;
  /** Of those that wait. */
  #watches = 0;
  #draining = false;

  constructor(
    configuration: GatewayConfiguration,
    channel: Pick<FrameChannel, 'send' | 'pendingBytes'>,
    listener: Pick<Listener, 'find'>,
    arrivals: Pick<Arrivals, 'take' | 'leave'>,
  ) {
    this.configuration = configuration;
    this.#channel = channel;
    this.#shed = new ShedCalls(channel);
    this.#listener = listener;
    this.#arrivals = arrivals;
    this.#timing = new Timing(channel);
  }

  /** Takes every call of these methods, by path; no handler sees one. */
  interceptor(methods: ReadonlyMap<string, Method>): ServerInterceptor {
    return (definition, call) =>
      new ServerInterceptingCall(call, {
        // Never calls `next`: nothing above this line sees the call.
        start: () => this.#start(methods.get(definition.path), call),
      });
  }

  isCongested({ method, connection: { workload } }: CallContext): boolean {
    if (this.#channel.pendingBytes > MAX_PENDING_BYTES) return true;
    if (method.isWatch)
      return this.#watches >= (workload.watches > FEW_WATCHES ? MAX_WATCHES / 2 : MAX_WATCHES);
    return this.#waiting.size - this.#watches >= MAX_IN_FLIGHT && workload.requests > ALWAYS_LET_IN;
  }

  submit(call: OpenCall, context: CallContext, payload: Buffer, deadline: number): number | CallFailure {
    if (payload.length > MAX_PAYLOAD_BYTES) return TOO_LARGE;
    const now = performance.now();
    if (deadline <= now) return DEADLINE;
    const since = context.method.streaming ? now : (context.arrival.at ?? now);
    const arrivedAt = this.configuration.isTracing === true ? since : undefined;
    const waiting: Waiting = { call, context, deadline, arrivedAt, payload };
    const id = this.#waiting.add(waiting);
    if (context.method.isWatch) this.#watches += 1;
    if (this.#backlog.size === 0 && this.#channel.pendingBytes < PIPE_BYTES) this.#send({ id, waiting });
    else {
      this.#backlog.push(context.connection.workload.spiffeId, { id, waiting });
      this.#timer ??= setTimeout(this.#sendBacklog, BACKLOG_MS);
    }
    return id;
  }

  #send({ id, waiting }: Unsent): void {
    const { context, deadline, arrivedAt, payload } = waiting;
    // Given up meanwhile.
    if (payload === undefined) return;
    waiting.payload = undefined;
    this.#header.writeUInt32BE(context.connection.number, 0);
    this.#header.writeUInt8(context.method.number, 4);
    this.#header.writeUInt32BE(Math.max(0, Math.ceil(deadline - performance.now())), 5);
    const { credential = '', proof = '', traceparent } = context.arrival;
    const isPlain = (credential === '' && proof === '') || this.configuration.role === 'control';
    const type = isPlain ? EdgeFrame.Request : EdgeFrame.RequestWithMetadata;
    const parts = isPlain
      ? [this.#header, payload]
      : [this.#header, withLength(credential), withLength(proof), payload];
    if (arrivedAt === undefined) this.#channel.send(type, id, ...parts);
    else this.#channel.send(type | TIMED, id, this.#timing.arrival(arrivedAt, traceparent), ...parts);
  }

  /** One workload after the other, as the broker takes them. */
  readonly #sendBacklog = (): void => {
    this.#timer = undefined;
    while (this.#channel.pendingBytes < PIPE_BYTES && this.#backlog.take(this.#sendIfWanted));
    if (this.#backlog.size > 0) this.#timer = setTimeout(this.#sendBacklog, BACKLOG_MS);
  };

  readonly #sendIfWanted = (unsent: Unsent): boolean => {
    this.#send(unsent);
    return true;
  };

  /** Requests that the broker has not been sent. */
  get unsent(): number {
    return this.#backlog.size;
  }

  /** Who waits for this answer, and does not any more. */
  #take(id: number): Waiting | undefined {
    const waiting = this.#waiting.take(id);
    if (waiting?.context.method.isWatch) this.#watches -= 1;
    return waiting;
  }

  cancel(id: number): void {
    const waiting = this.#take(id);
    if (waiting === undefined) return;
    if (waiting.payload === undefined) this.#channel.send(EdgeFrame.Cancel, id);
    else waiting.payload = undefined;
  }

  /** A Reply frame. An answer that came too late finds nobody. */
  reply(id: number, payload: Buffer): void {
    const waiting = this.#take(id);
    waiting?.call.answered(id, payload);
    if (waiting?.arrivedAt !== undefined) this.#timing.departed(id);
  }

  /** A Failure frame. */
  fail(id: number, payload: Buffer): void {
    const waiting = this.#take(id);
    if (waiting === undefined) return;
    const messageEnd = FAILURE_HEADER_BYTES + payload.readUInt16BE(5);
    const message = payload.toString('utf8', FAILURE_HEADER_BYTES, messageEnd);
    const retryAfterMs = payload.readInt32BE(1);
    const why = failure(payload.readUInt8(0), message, payload.subarray(messageEnd));
    if (retryAfterMs >= 0) {
      // A stock client obeys to the end of its deadline, and then says nothing of the refusal but that its time is over.
      const isInTime = performance.now() + retryAfterMs < waiting.deadline;
      pushBack(why, isInTime ? retryAfterMs : undefined);
    }
    waiting.call.failed(id, why);
    if (waiting.arrivedAt !== undefined) this.#timing.departed(id);
  }

  /** To be called about twice a second. */
  sweep(now: number): void {
    this.#shed.flush();
    for (const [id, { call, deadline }] of this.#waiting) {
      if (now - deadline < DEADLINE_GRACE_MS) continue;
      this.cancel(id);
      call.failed(id, DEADLINE);
    }
    this.#backlog.sweep(({ waiting }) => waiting.payload === undefined);
    for (const [, call] of this.#open) call.sweep(now);
    this.#timing.flush();
  }

  /** Streams read no more, get what they wait for, and end. */
  drain(): void {
    this.#draining = true;
    for (const [, call] of this.#open) call.drain();
  }

  opened(call: OpenCall): number {
    return this.#open.add(call);
  }

  ended(place: number, { arrival }: CallContext): void {
    this.#open.take(place);
    this.#arrivals.leave(arrival.stream);
  }

  #start(method: Method | undefined, call: ServerInterceptingCallInterface): void {
    const arrival = this.#arrivals.take();
    const connection = this.#listener.find(call.getConnectionInfo());
    // Only a connection that has just closed is not found: there is nobody to answer.
    if (method === undefined || connection === undefined) {
      call.sendStatus({ code: status.CANCELLED, details: 'connection is closed' });
      return;
    }
    const client = connection.hasSpoken ? '' : clientOf(arrival.userAgent);
    if (client !== '') this.#channel.send(EdgeFrame.Client, connection.number, Buffer.from(client));
    connection.hasSpoken = true;
    const context = { connection, method, arrival, callDeadline: Number(call.getDeadline()) };
    const answering = new Answering(call, method, this.#shed);
    if (!method.streaming) call.start(new UnaryCall(this, answering, context));
    else if (this.#draining) call.sendStatus(DRAINING);
    else call.start(new StreamCall(this, answering, context));
  }
}

/** A value that is too long travels as one that is malformed: the broker refuses it by name, and records that. */
function withLength(value: string): Buffer {
  const text = value.length > MAX_METADATA_BYTES ? 'too long' : value;
  const bytes = Buffer.allocUnsafe(2 + text.length);
  bytes.writeUInt16BE(text.length);
  bytes.write(text, 2, 'latin1');
  return bytes;
}
