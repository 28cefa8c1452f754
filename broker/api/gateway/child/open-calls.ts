/** The calls that are open in a gateway: the bytes, messages and time that each may take, and how each of them ends. */

import { Metadata, status } from '@grpc/grpc-js';
import { MAX_FRAME_BYTES } from '../../../../hsm-adapters/processes/frame-channel.ts';
import type { Method } from '../../../proto/methods.ts';
import { type GatewayConfiguration, MAX_REQUEST_PREFIX_BYTES } from '../protocol.ts';
import type { Transport } from './answering.ts';
import { type Arrival, Lengths } from './arrivals.ts';
import type { Connection } from './listener.ts';
import {
  BUSY,
  type CallFailure,
  DRAINING,
  INCOMPLETE,
  MALFORMED,
  SCATTERED,
  TOO_LARGE,
} from './local-failures.ts';

export const MAX_PAYLOAD_BYTES = MAX_FRAME_BYTES - 5 - MAX_REQUEST_PREFIX_BYTES;
/** What a compressed message may become: grpc-js ends the call beyond it. */
export const MAX_RECEIVE_BYTES = 3 << 20;
/** Deflate makes no more of a byte. */
const MAX_INFLATION = 1032;
/** What Node, grpc-js and this file keep for a call, and for one message of a stream. */
const CALL_BYTES = 4096;
const MESSAGE_BYTES = 1024;
/** A client that takes nothing of its answers for so long loses its connection. */
const STALLED_MS = 30_000;

export interface CallContext {
  readonly connection: Connection;
  readonly method: Method;
  readonly arrival: Arrival;
  /** The caller's own, milliseconds since the epoch; Infinity when it gave none. */
  readonly callDeadline: number;
}

/** What calls are given by whoever keeps all of them. */
export interface Desk {
  readonly configuration: Pick<GatewayConfiguration, 'maxDeadlineMs' | 'maxStreamInFlight'>;
  /** The broker takes no more of this workload for the moment. */
  isCongested(context: CallContext): boolean;
  /** @returns the request's id, or why it was not sent */
  submit(call: OpenCall, context: CallContext, payload: Buffer, deadline: number): number | CallFailure;
  /** Nobody wants the answer any more. */
  cancel(id: number): void;
  opened(call: OpenCall): number; // Its place, for `ended`.
  ended(place: number, context: CallContext): void;
}

export interface OpenCall {
  answered(id: number, payload: Buffer): void;
  failed(id: number, why: CallFailure): void;
  /** Told about twice a second. */
  sweep(now: number): void;
  /** Reads no more, gets what it waits for, and ends. */
  drain(): void;
}

/**
 * What both kinds of calls hold, counted before they hold it: a message is announced by its length, and refused there if
 * there is no room. Counted from `begin` to `end`; grpc-js tells of the end of all calls whose beginning it told.
 */
class Holding {
  readonly #context: CallContext;
  readonly #lengths: Lengths;
  #bytes = 0;

  constructor(
    context: CallContext,
    announced: (bytes: number, isCompressed: boolean) => boolean,
    scattered: () => void,
  ) {
    this.#context = context;
    this.#lengths = new Lengths(announced, scattered);
  }

  /** False: there is no room for another call. */
  begin(): boolean {
    const { stream, headerBytes } = this.#context.arrival;
    // Before grpc-js's own listener: what is refused here is dropped there.
    stream.prependListener('data', this.#read);
    return this.take(CALL_BYTES + headerBytes);
  }

  isWithinMessageSince(time: number): boolean {
    return this.#lengths.isWithinSince(time);
  }

  take(bytes: number): boolean {
    if (!this.#context.connection.held.take(bytes)) return false;
    this.#bytes += bytes;
    return true;
  }

  /** What cannot be refused any more. */
  add(bytes: number): void {
    this.#context.connection.held.add(bytes);
    this.#bytes += bytes;
  }

  /** What still arrives is thrown away, and counted by nobody: nothing would ever give it back. */
  end(): void {
    this.#context.arrival.stream.off('data', this.#read);
    this.add(-this.#bytes);
  }

  readonly #read = (chunk: Buffer): void => this.#lengths.read(chunk);
}

function sizeInMemory(bytes: number, isCompressed: boolean): number {
  return isCompressed ? Math.min(bytes * MAX_INFLATION, MAX_RECEIVE_BYTES) : bytes;
}

/** When what begins now has to be over, on the monotonic clock. */
function deadlineOf({ callDeadline }: CallContext, maxDeadlineMs: number): number {
  return performance.now() + Math.min(callDeadline - Date.now(), maxDeadlineMs);
}

/** What carries a unary call: gRPC, or plain HTTP for the files of the log. */
type UnaryTransport = Omit<Transport, 'sendMetadata'>;

/** One request, one answer. */
export class UnaryCall implements OpenCall {
  readonly #desk: Desk;
  readonly #call: UnaryTransport;
  readonly #context: CallContext;
  readonly #holding: Holding;
  /** From the headers on. */
  readonly #deadline: number;
  #place = -1;
  #isAnnounced = false;
  /** Refused or ended: grpc-js goes on telling what arrives after that. */
  #isOver = false;
  #request: Buffer | undefined;
  #id: number | undefined;
  #answeredAt: number | undefined;

  constructor(desk: Desk, call: UnaryTransport, context: CallContext) {
    this.#desk = desk;
    this.#call = call;
    this.#context = context;
    this.#deadline = deadlineOf(context, desk.configuration.maxDeadlineMs);
    this.#holding = new Holding(
      context,
      (bytes, isCompressed) => this.#announced(bytes, isCompressed),
      () => {
        if (!this.#isOver) this.#refuse(SCATTERED);
      },
    );
  }

  onReceiveMetadata(): void {
    this.#place = this.#desk.opened(this);
    const { connection, arrival, method } = this.#context;
    const { workload } = connection;
    const isOneTooMany = !(method.isWatch ? workload.beginWatch() : workload.begin());
    workload.tell(arrival.stream.session, performance.now());
    if (this.#holding.begin() && !isOneTooMany) this.#call.startRead();
    else this.#refuse(BUSY);
  }

  #refuse(why: CallFailure): void {
    this.#isOver = true;
    this.#request = undefined;
    this.#call.sendStatus(why);
  }

  #announced(bytes: number, isCompressed: boolean): boolean {
    let why: CallFailure | undefined;
    if (this.#isAnnounced) why = MALFORMED;
    else if (bytes > MAX_PAYLOAD_BYTES) why = TOO_LARGE;
    else if (!this.#holding.take(sizeInMemory(bytes, isCompressed))) why = BUSY;
    this.#isAnnounced = true;
    if (why !== undefined) this.#refuse(why);
    return why === undefined;
  }

  onReceiveMessage(message: Buffer): void {
    if (this.#isOver) return;
    this.#request = message;
    this.#call.startRead();
  }

  onReceiveHalfClose(): void {
    if (this.#isOver) return;
    const request = this.#request;
    if (request === undefined) {
      this.#refuse(MALFORMED);
      return;
    }
    this.#request = undefined;
    const outcome = this.#desk.isCongested(this.#context)
      ? BUSY
      : this.#desk.submit(this, this.#context, request, this.#deadline);
    if (typeof outcome === 'number') this.#id = outcome;
    else this.#refuse(outcome);
  }

  /** Also called after every normal end. */
  onCancel(): void {
    this.#isOver = true;
    this.#request = undefined;
    if (this.#id !== undefined) this.#desk.cancel(this.#id);
    this.#holding.end();
    const { workload } = this.#context.connection;
    if (this.#context.method.isWatch) workload.endWatch();
    else workload.end();
    this.#desk.ended(this.#place, this.#context);
  }

  answered(_id: number, payload: Buffer): void {
    this.#answeredAt = performance.now();
    this.#holding.add(payload.length);
    this.#call.sendMessage(payload, nothing);
    this.#call.sendStatus(OK);
  }

  failed(_id: number, why: CallFailure): void {
    this.#call.sendStatus(why);
  }

  sweep(now: number): void {
    if (this.#answeredAt !== undefined) {
      if (now - this.#answeredAt > STALLED_MS) this.#context.connection.socket.destroy();
    } else if (this.#id === undefined && now >= this.#deadline) this.#refuse(INCOMPLETE);
  }

  drain(): void {
    // Others end by themselves, and soon.
    if (!this.#context.method.isWatch || this.#isOver) return;
    if (this.#id !== undefined) this.#desk.cancel(this.#id);
    this.#refuse(DRAINING);
  }
}

/** Many requests, each with its answer, in any order; at most so many at a time. */
export class StreamCall implements OpenCall {
  readonly #desk: Desk;
  readonly #call: Transport;
  readonly #context: CallContext;
  readonly #holding: Holding;
  readonly #inFlight = new Set<number>();
  /** Sizes of the messages that were announced and not handed to us yet. */
  readonly #arriving: number[] = [];
  /** Bytes that wait in the stream while it is not read, as they were counted last. */
  #unread = 0;
  /** Answers that the client has not taken: HTTP/2 flow control holds them here. */
  #untaken = 0;
  #takenAt = 0;
  #place = -1;
  #isReading = false;
  #halfClosed = false;
  #draining = false;
  #ended = false;

  constructor(desk: Desk, call: Transport, context: CallContext) {
    this.#desk = desk;
    this.#call = call;
    this.#context = context;
    this.#holding = new Holding(
      context,
      (bytes, isCompressed) => this.#announced(bytes, isCompressed),
      () => this.#end(SCATTERED),
    );
  }

  onReceiveMetadata(_metadata: Metadata): void {
    this.#place = this.#desk.opened(this);
    if (!this.#holding.begin()) {
      this.#end(BUSY);
      return;
    }
    // At once, so that a client learns that it was let in before its first answer.
    this.#call.sendMetadata(new Metadata());
    this.#read();
  }

  #announced(bytes: number, isCompressed: boolean): boolean {
    const size = sizeInMemory(bytes, isCompressed);
    if (bytes > MAX_PAYLOAD_BYTES) this.#end(TOO_LARGE);
    else if (!this.#holding.take(MESSAGE_BYTES + size)) this.#end(BUSY);
    this.#arriving.push(size);
    return !this.#ended;
  }

  onReceiveMessage(message: Buffer): void {
    this.#isReading = false;
    if (this.#ended) return;
    const deadline = deadlineOf(this.#context, this.#desk.configuration.maxDeadlineMs);
    const outcome = this.#desk.submit(this, this.#context, message, deadline);
    this.#holding.add(-(this.#arriving.shift() ?? 0));
    if (typeof outcome !== 'number') {
      this.#end(outcome);
      return;
    }
    this.#inFlight.add(outcome);
    this.#context.connection.workload.begin();
    this.#read();
  }

  onReceiveHalfClose(): void {
    this.#halfClosed = true;
    this.#endIfDone();
  }

  /** Also called after every normal end. */
  onCancel(): void {
    this.#stop();
    this.#holding.end();
    this.#desk.ended(this.#place, this.#context);
  }

  answered(id: number, payload: Buffer): void {
    this.#leave(id);
    if (this.#untaken === 0) this.#takenAt = performance.now();
    this.#untaken += 1;
    this.#call.sendMessage(payload, this.#taken);
    this.#endIfDone();
    this.#read();
  }

  /** A message that was refused as a whole ends the stream; what one request was refused travels in its answer. */
  failed(id: number, why: CallFailure): void {
    this.#leave(id);
    this.#end(why);
  }

  #leave(id: number): void {
    if (this.#inFlight.delete(id)) this.#context.connection.workload.end();
  }

  drain(): void {
    this.#draining = true;
    this.#endIfDone();
  }

  sweep(now: number): void {
    if (this.#ended) return;
    const { readableLength } = this.#context.arrival.stream;
    this.#holding.add(readableLength - this.#unread);
    this.#unread = readableLength;
    const latest = now - this.#desk.configuration.maxDeadlineMs;
    if (this.#untaken > 0 && now - this.#takenAt > STALLED_MS) this.#context.connection.socket.destroy();
    else if (this.#isReading && this.#holding.isWithinMessageSince(latest)) this.#end(INCOMPLETE);
    // Reading may have stopped because of others.
    else this.#read();
  }

  readonly #taken = (): void => {
    this.#untaken -= 1;
    this.#takenAt = performance.now();
    if (!this.#ended) this.#holding.add(-MESSAGE_BYTES);
    this.#read();
  };

  readonly #read = (): void => {
    if (this.#isReading || this.#halfClosed || this.#draining || this.#ended) return;
    const { workload } = this.#context.connection;
    if (
      this.#inFlight.size + this.#untaken >= this.#desk.configuration.maxStreamInFlight ||
      this.#desk.isCongested(this.#context)
    )
      return;
    if (workload.isFull) {
      workload.whenNotFull(this.#read);
      return;
    }
    this.#isReading = true;
    this.#call.startRead();
  };

  #endIfDone(): void {
    if (this.#inFlight.size > 0) return;
    if (this.#halfClosed) this.#end(OK);
    else if (this.#draining) this.#end(DRAINING);
  }

  #end(why: CallFailure | typeof OK): void {
    if (this.#ended) return;
    this.#stop();
    this.#call.sendStatus(why);
  }

  #stop(): void {
    this.#ended = true;
    this.#context.connection.workload.forget(this.#read);
    for (const id of this.#inFlight) {
      this.#desk.cancel(id);
      this.#leave(id);
    }
  }
}

const OK = { code: status.OK, details: '' } as const;

function nothing(): void {
  // grpc-js wants to tell when a message was written; a unary answer has nothing to do then.
}
