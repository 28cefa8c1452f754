/** Implements a gateway's unary and streaming calls, with their limits on memory, messages and time. */

import type { Writable } from 'node:stream';
import { Metadata, status } from '@grpc/grpc-js';
import { MAX_FRAME_BYTES } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { type Method, maxDeadlineOf } from '../../../base/methods.ts';
import { type GatewayConfiguration, MAX_REQUEST_PREFIX_BYTES } from '../protocol.ts';
import { type IncomingStream, LengthPrefixParser } from './incoming-streams.ts';
import type { Connection } from './listener.ts';
import {
  BUSY,
  type CallFailure,
  INCOMPLETE,
  MALFORMED,
  RETIRED,
  TOO_FRAGMENTED,
  TOO_LARGE,
} from './local-failures.ts';
import type { Transport } from './response-transport.ts';

export const MAX_PAYLOAD_BYTES = MAX_FRAME_BYTES - 5 - MAX_REQUEST_PREFIX_BYTES;
/** The maximum decompressed message size. grpc-js fails a call that exceeds it. */
export const MAX_RECEIVE_BYTES = 3 << 20;
/** Deflate's maximum expansion ratio. */
const MAX_INFLATION = 1032;
/** The memory that Node, grpc-js and this file use per call, and per stream message. */
const CALL_BYTES = 4096;
const MESSAGE_BYTES = 1024;
/** Reserved for each reflection message instead, because its response holds whole .proto files. */
const REFLECTION_BYTES = 64 << 10;
/** A client that reads no response data for this long is disconnected. */
const STALLED_MS = 30_000;

export interface CallContext {
  readonly connection: Connection;
  readonly method: Method;
  readonly incoming: IncomingStream;
  /** The caller's deadline as Unix time in milliseconds, or Infinity if it set none. */
  readonly callDeadline: number;
}

export interface CallHost {
  readonly configuration: Pick<GatewayConfiguration, 'maxDeadlineMs' | 'maxStreamInFlight'>;
  isCongested(context: CallContext): boolean;
  /** @returns the request's id, or the failure that prevented sending it */
  submit(call: OpenCall, context: CallContext, payload: Buffer, deadline: number): number | CallFailure;
  cancel(id: number): void;
  opened(call: OpenCall): number; // Returns a slot for `ended`.
  ended(place: number, context: CallContext): void;
}

export interface OpenCall {
  answered(id: number, payload: Buffer): void;
  failed(id: number, why: CallFailure): void;
  /** Called about twice a second. */
  sweep(now: number): void;
  /** Stops reading, and ends the call with `why` once its pending requests complete. */
  drain(why: CallFailure): void;
}

/**
 * Accounts for a call's memory before it is allocated. A message is rejected at its length prefix if it does not fit.
 * Accounting runs from `begin` to `end`, which is safe because grpc-js reports the end of every call that it starts.
 */
class CallMemory {
  readonly #context: CallContext;
  readonly #lengths: LengthPrefixParser;
  #bytes = 0;

  constructor(
    context: CallContext,
    announced: (bytes: number, isCompressed: boolean) => boolean,
    scattered: () => void,
  ) {
    this.#context = context;
    this.#lengths = new LengthPrefixParser(announced, scattered);
  }

  begin(): boolean {
    const { stream, headerBytes } = this.#context.incoming;
    // Run before grpc-js's listener, so that grpc-js drops a message rejected here.
    stream.prependListener('data', this.#read);
    return this.tryReserve(CALL_BYTES + headerBytes);
  }

  isWithinMessageSince(time: number): boolean {
    return this.#lengths.isIncompleteSince(time);
  }

  tryReserve(bytes: number): boolean {
    if (!this.#context.connection.held.tryReserve(bytes)) return false;
    this.#bytes += bytes;
    return true;
  }

  /** Accounts for bytes unconditionally, when it is too late to reject them. */
  add(bytes: number): void {
    this.#context.connection.held.add(bytes);
    this.#bytes += bytes;
  }

  /** Releases everything. Later data is discarded without being counted, because nothing would release it. */
  end(): void {
    this.#context.incoming.stream.off('data', this.#read);
    this.add(-this.#bytes);
  }

  readonly #read = (chunk: Buffer): void => this.#lengths.read(chunk);
}

function sizeInMemory(bytes: number, isCompressed: boolean): number {
  return isCompressed ? Math.min(bytes * MAX_INFLATION, MAX_RECEIVE_BYTES) : bytes;
}

function deadlineOf({ callDeadline }: CallContext, maxDeadlineMs: number): number {
  return performance.now() + Math.min(callDeadline - Date.now(), maxDeadlineMs);
}

/** The transport of a unary call: gRPC, or plain HTTP for audit log files. */
type UnaryTransport = Omit<Transport, 'sendMetadata'>;

export class UnaryCall implements OpenCall {
  readonly #host: CallHost;
  readonly #call: UnaryTransport;
  readonly #context: CallContext;
  readonly #memory: CallMemory;
  /** Measured from the arrival of the headers. */
  readonly #deadline: number;
  /** Even a method that may run longer must receive its request within `limits.max_deadline`. */
  readonly #receiveBy: number;
  #slot = -1;
  #isAnnounced = false;
  /** True once the call is rejected or ended. grpc-js still delivers events after that. */
  #isOver = false;
  #request: Buffer | undefined;
  #id: number | undefined;
  #answeredAt: number | undefined;

  constructor(host: CallHost, call: UnaryTransport, context: CallContext) {
    this.#host = host;
    this.#call = call;
    this.#context = context;
    const { maxDeadlineMs } = host.configuration;
    this.#deadline = deadlineOf(context, maxDeadlineOf(context.method.path, maxDeadlineMs));
    this.#receiveBy = deadlineOf(context, maxDeadlineMs);
    this.#memory = new CallMemory(
      context,
      (bytes, isCompressed) => this.#onLength(bytes, isCompressed),
      () => {
        if (!this.#isOver) this.#refuse(TOO_FRAGMENTED);
      },
    );
  }

  onReceiveMetadata(): void {
    this.#slot = this.#host.opened(this);
    const { connection, incoming, method } = this.#context;
    const { workload } = connection;
    const isOneTooMany = !(method.isWatch ? workload.beginWatch(connection) : workload.begin(connection));
    workload.tell(incoming.stream.session, performance.now());
    if (this.#memory.begin() && !isOneTooMany) this.#call.startRead();
    else this.#refuse(BUSY);
  }

  #refuse(why: CallFailure): void {
    this.#isOver = true;
    this.#request = undefined;
    this.#call.sendStatus(why);
  }

  #onLength(bytes: number, isCompressed: boolean): boolean {
    let why: CallFailure | undefined;
    if (this.#isAnnounced) why = MALFORMED;
    else if (bytes > MAX_PAYLOAD_BYTES) why = TOO_LARGE;
    else if (!this.#memory.tryReserve(sizeInMemory(bytes, isCompressed))) why = BUSY;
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
    const outcome = this.#host.isCongested(this.#context)
      ? BUSY
      : this.#host.submit(this, this.#context, request, this.#deadline);
    if (typeof outcome === 'number') this.#id = outcome;
    else this.#refuse(outcome);
  }

  /** grpc-js also calls this when the call ends normally. */
  onCancel(): void {
    this.#isOver = true;
    this.#request = undefined;
    if (this.#id !== undefined) this.#host.cancel(this.#id);
    this.#memory.end();
    const { connection, method } = this.#context;
    if (method.isWatch) connection.workload.endWatch(connection);
    else connection.workload.end(connection);
    this.#host.ended(this.#slot, this.#context);
  }

  answered(_id: number, payload: Buffer): void {
    this.#answeredAt = performance.now();
    this.#memory.add(payload.length);
    this.#call.sendMessage(payload, noop);
    this.#call.sendStatus(OK);
  }

  failed(_id: number, why: CallFailure): void {
    this.#call.sendStatus(why);
  }

  sweep(now: number): void {
    if (this.#context.connection.isRetired) this.drain(RETIRED);
    if (this.#answeredAt !== undefined) {
      if (now - this.#answeredAt > STALLED_MS) this.#context.connection.socket.destroy();
    } else if (this.#id === undefined && now >= this.#receiveBy) this.#refuse(INCOMPLETE);
  }

  drain(why: CallFailure): void {
    // Only watches need to be ended. Other calls finish soon anyway.
    if (!this.#context.method.isWatch || this.#isOver || this.#answeredAt !== undefined) return;
    if (this.#id !== undefined) this.#host.cancel(this.#id);
    this.#refuse(why);
  }
}

/** Each request gets one response, in any order, and at most `maxStreamInFlight` are outstanding. */
export class StreamCall implements OpenCall {
  readonly #host: CallHost;
  readonly #call: Transport;
  readonly #context: CallContext;
  readonly #memory: CallMemory;
  readonly #inFlight = new Set<number>();
  /** The sizes of messages whose length prefix has arrived but which grpc-js has not delivered. */
  readonly #arriving: number[] = [];
  /** The bytes buffered in the paused stream at the last sweep. */
  #unread = 0;
  /** Responses that HTTP/2 flow control is holding because the client has not read them. */
  #unreadResponses = 0;
  #lastWriteAt = 0;
  #slot = -1;
  #isReading = false;
  #halfClosed = false;
  /** The status with which a draining stream ends. */
  #draining: CallFailure | undefined;
  #ended = false;

  constructor(host: CallHost, call: Transport, context: CallContext) {
    this.#host = host;
    this.#call = call;
    this.#context = context;
    this.#memory = new CallMemory(
      context,
      (bytes, isCompressed) => this.#onLength(bytes, isCompressed),
      () => this.#end(TOO_FRAGMENTED),
    );
  }

  get #messageBytes(): number {
    return this.#context.method.service === 'Reflection' ? REFLECTION_BYTES : MESSAGE_BYTES;
  }

  /** Reflection clients expect their responses in order. */
  get #maxInFlight(): number {
    return this.#context.method.service === 'Reflection' ? 1 : this.#host.configuration.maxStreamInFlight;
  }

  onReceiveMetadata(_metadata: Metadata): void {
    this.#slot = this.#host.opened(this);
    if (!this.#memory.begin()) {
      this.#end(BUSY);
      return;
    }
    // Send headers immediately, so the client knows it was admitted before the first response.
    this.#call.sendMetadata(new Metadata());
    this.#read();
  }

  #onLength(bytes: number, isCompressed: boolean): boolean {
    const size = sizeInMemory(bytes, isCompressed);
    if (bytes > MAX_PAYLOAD_BYTES) this.#end(TOO_LARGE);
    else if (!this.#memory.tryReserve(this.#messageBytes + size)) this.#end(BUSY);
    this.#arriving.push(size);
    return !this.#ended;
  }

  onReceiveMessage(message: Buffer): void {
    this.#isReading = false;
    if (this.#ended) return;
    const deadline = deadlineOf(this.#context, this.#host.configuration.maxDeadlineMs);
    const outcome = this.#host.submit(this, this.#context, message, deadline);
    this.#memory.add(-(this.#arriving.shift() ?? 0));
    if (typeof outcome !== 'number') {
      this.#end(outcome);
      return;
    }
    this.#inFlight.add(outcome);
    const { connection } = this.#context;
    connection.workload.begin(connection);
    this.#read();
  }

  onReceiveHalfClose(): void {
    this.#halfClosed = true;
    this.#endIfDone();
  }

  /** grpc-js also calls this when the call ends normally. */
  onCancel(): void {
    this.#stop();
    this.#memory.end();
    this.#host.ended(this.#slot, this.#context);
  }

  answered(id: number, payload: Buffer): void {
    this.#leave(id);
    if (this.#unreadResponses === 0) this.#lastWriteAt = performance.now();
    this.#unreadResponses += 1;
    corkUntilNextTick(this.#context.incoming.stream);
    this.#call.sendMessage(payload, this.#onWritten);
    this.#endIfDone();
    this.#read();
  }

  /** A Failure frame ends the stream. The denial of a single request travels in its response instead. */
  failed(id: number, why: CallFailure): void {
    this.#leave(id);
    this.#end(why);
  }

  #leave(id: number): void {
    const { connection } = this.#context;
    if (this.#inFlight.delete(id)) connection.workload.end(connection);
  }

  drain(why: CallFailure): void {
    this.#draining = why;
    this.#endIfDone();
  }

  sweep(now: number): void {
    if (this.#context.connection.isRetired) this.drain(RETIRED);
    if (this.#ended) return;
    const { readableLength } = this.#context.incoming.stream;
    this.#memory.add(readableLength - this.#unread);
    this.#unread = readableLength;
    const latest = now - this.#host.configuration.maxDeadlineMs;
    if (this.#unreadResponses > 0 && now - this.#lastWriteAt > STALLED_MS)
      this.#context.connection.socket.destroy();
    else if (this.#isReading && this.#memory.isWithinMessageSince(latest)) this.#end(INCOMPLETE);
    // Resume reading, which other calls may have paused.
    else this.#read();
  }

  readonly #onWritten = (): void => {
    this.#unreadResponses -= 1;
    this.#lastWriteAt = performance.now();
    if (!this.#ended) this.#memory.add(-this.#messageBytes);
    this.#read();
  };

  readonly #read = (): void => {
    if (this.#isReading || this.#halfClosed || this.#draining || this.#ended) return;
    const { workload } = this.#context.connection;
    if (
      this.#inFlight.size + this.#unreadResponses >= this.#maxInFlight ||
      this.#host.isCongested(this.#context)
    ) {
      return;
    }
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
    else if (this.#draining) this.#end(this.#draining);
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
      this.#host.cancel(id);
      this.#leave(id);
    }
  }
}

/** Lets responses that arrive together share one write. Otherwise the first leaves alone, and the rest wait for it. */
function corkUntilNextTick(stream: Writable): void {
  if (stream.writableCorked > 0) return;
  stream.cork();
  process.nextTick(() => stream.uncork());
}

const OK = { code: status.OK, details: '' } as const;

function noop(): void {
  // grpc-js requires a write callback, but a unary call does not need one.
}
