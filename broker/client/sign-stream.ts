/** Multiplexes signing requests over one gRPC stream, and reopens it after a failure or an SVID renewal. */

import type { ClientDuplexStream, ServiceError } from '@grpc/grpc-js';
import { codec, messageType } from '../proto/codec.ts';
import type { SignRequest } from '../proto/gen/lastmile/v1/SignRequest.ts';
import type { SignResponse__Output } from '../proto/gen/lastmile/v1/SignResponse.ts';
import type { SignStreamRequest } from '../proto/gen/lastmile/v1/SignStreamRequest.ts';
import type { SignStreamResponse__Output } from '../proto/gen/lastmile/v1/SignStreamResponse.ts';
import { checkedMessage, checkedOptions } from './transport/arguments.ts';
import { connectionDead } from './transport/channel.ts';
import { fromServiceError, fromStatus, LastmileError } from './transport/errors.ts';
import type { Liveness } from './transport/liveness.ts';
import {
  type CallContext,
  cancelled,
  deadlineExceeded,
  withinDeadline,
  withRetries,
} from './transport/retry.ts';
import { Slots } from './transport/slots.ts';
import { approvalFields, type CallOptions, requestIdFor, type Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';

const SIGN = unaryMethod<SignRequest, SignResponse__Output>('KeyUse', 'Sign');
const PATH = '/lastmile.v1.KeyUse/SignStream';
const SIGN_REQUEST = messageType('lastmile.v1.SignRequest');
const requestCodec = codec<SignStreamRequest, never>('lastmile.v1.SignStreamRequest');
const responseCodec = codec<never, SignStreamResponse__Output>('lastmile.v1.SignStreamResponse');

interface Waiter {
  resolve(signed: SignResponse__Output): void;
  reject(error: LastmileError): void;
}

/** One gRPC stream. `SignStream` owns `waiting`, and removes each id exactly once, when its request settles. */
interface Pipe {
  readonly stream: ClientDuplexStream<SignStreamRequest, SignStreamResponse__Output>;
  readonly waiting: Map<string, Waiter>;
  readonly isCurrent: () => boolean;
  readonly retryIfRenewed: (error: unknown) => Promise<unknown>;
  readonly liveness: Liveness;
  /** Settles when the stream may be written to again. */
  drained: Promise<void> | undefined;
  isOver: boolean;
  readonly over: Promise<void>;
}

/**
 * Requests resolve in any order; those beyond `maxInFlight` queue until their deadline. If the stream breaks, they
 * are retried on a new one with the same idempotency key. After an SVID renewal, the old stream drains.
 */
export class SignStream {
  readonly #transport: Transport;
  readonly #slots: Slots;
  #nextId = 0;
  #pipe: Promise<Pipe> | undefined;
  /** The resolved value of `#pipe`, cached for the fast path. */
  #ready: Pipe | undefined;
  readonly #pipes = new Set<Pipe>();
  readonly #unary = new Set<Promise<unknown>>();
  #isEnded = false;

  constructor(transport: Transport, maxInFlight: number) {
    this.#transport = transport;
    this.#slots = new Slots(Number(maxInFlight));
  }

  sign(request: SignRequest, options: CallOptions = {}): Promise<SignResponse__Output> {
    if (!this.#isEnded && this.#transport.hasOwnRoutes(request)) {
      const call = this.#transport.unary(SIGN, request, options);
      this.#unary.add(call);
      return call.finally(() => this.#unary.delete(call));
    }
    // Validate before queueing, because an encoding failure would end the stream for every request.
    const requestId = requestIdFor(checkedOptions(options));
    const named = checkedMessage(SIGN_REQUEST, {
      ...request,
      ...approvalFields(options),
      ...this.#transport.contextField(options),
      requestId,
    });
    return this.#transport.traced(PATH, (traceparent) => {
      const context = this.#transport.callContext(options, traceparent);
      return withRetries(() => this.#attempt(named, context), this.#transport.retryPolicy, context, true);
    });
  }

  /** Refuses new calls, waits for those in flight, and closes the streams. */
  async end(): Promise<void> {
    this.#isEnded = true;
    const opening = this.#pipe;
    // If opening fails, the call that started it gets the error, and there is no stream to end.
    if (opening !== undefined) await Promise.allSettled([opening]);
    for (const pipe of this.#pipes) halfCloseWhenIdle(pipe, true);
    await Promise.all([...this.#pipes].map((pipe) => pipe.over));
    await Promise.allSettled(this.#unary);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end();
  }

  async #attempt(request: SignRequest, context: CallContext): Promise<SignResponse__Output> {
    if (!this.#slots.tryTake()) await this.#slots.wait(context);
    try {
      const pipe = await this.#writablePipe(context);
      try {
        return await this.#exchange(pipe, request, context);
      } catch (error) {
        throw await pipe.retryIfRenewed(error);
      }
    } finally {
      this.#slots.release();
    }
  }

  async #writablePipe(context: CallContext): Promise<Pipe> {
    for (;;) {
      if (this.#isEnded)
        throw new LastmileError('CLIENT_CLOSED', 'the stream was ended', {
          code: 'CANCELLED',
          performed: 'no',
        });
      // The common case waits for nothing and sets no timer.
      const ready = this.#ready;
      if (ready !== undefined && !ready.isOver && ready.drained === undefined && ready.isCurrent())
        return ready;
      const opening = this.#pipe ?? this.#startOpening(context);
      let pipe: Pipe;
      try {
        pipe = await withinDeadline(opening, context, 'no');
      } catch (error) {
        // The deadline may belong to the call that started opening the stream, and this call's may be later.
        const isOurs = context.signal?.aborted || performance.now() >= context.deadlineAt;
        if (error instanceof LastmileError && error.reason === 'DEADLINE_EXCEEDED' && !isOurs) continue;
        throw error;
      }
      if (pipe.isOver || !pipe.isCurrent()) {
        if (this.#pipe === opening) this.#pipe = undefined;
        halfCloseWhenIdle(pipe, true);
        continue;
      }
      this.#ready = pipe;
      if (pipe.drained === undefined) return pipe;
      await withinDeadline(pipe.drained, context, 'no');
    }
  }

  /** Starts opening a stream that concurrent calls share. A failed attempt is not cached. */
  #startOpening(context: CallContext): Promise<Pipe> {
    const opening = this.#open(context).catch((error: unknown) => {
      if (this.#pipe === opening) this.#pipe = undefined;
      throw error;
    });
    this.#pipe = opening;
    return opening;
  }

  #exchange(pipe: Pipe, sign: SignRequest, context: CallContext): Promise<SignResponse__Output> {
    const { signal, traceparent } = context;
    const remainingMs = context.deadlineAt - performance.now();
    if (signal?.aborted) throw cancelled(signal, 'no');
    if (remainingMs < 1) throw deadlineExceeded('no');
    const requestId = (this.#nextId++).toString(36);
    const { promise, resolve, reject } = Promise.withResolvers<SignResponse__Output>();
    const abandon = (error: LastmileError): void => {
      pipe.waiting.delete(requestId);
      halfCloseWhenIdle(pipe, false);
      settled();
      reject(error);
    };
    const timer = setTimeout(() => abandon(deadlineExceeded('unknown')), remainingMs);
    const abort = (): void => abandon(cancelled(signal!, 'unknown'));
    signal?.addEventListener('abort', abort, { once: true });
    const settled = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', abort);
      if (!context.isLong) pipe.liveness.settled();
    };
    if (!context.isLong) pipe.liveness.expect();
    pipe.waiting.set(requestId, {
      resolve: (signed) => {
        settled();
        resolve(signed);
      },
      reject: (error) => {
        settled();
        reject(error);
      },
    });
    const message: SignStreamRequest = { requestId, sign, timeoutMs: Math.ceil(remainingMs) };
    if (traceparent !== undefined) message.traceparent = traceparent;
    if (!pipe.stream.write(message) && pipe.drained === undefined) {
      pipe.drained = new Promise((drained) => {
        const resume = (): void => {
          pipe.drained = undefined;
          pipe.stream.off('drain', resume);
          drained();
        };
        pipe.stream.on('drain', resume);
        void pipe.over.then(resume);
      });
    }
    return promise;
  }

  async #open(context: CallContext): Promise<Pipe> {
    // The stream outlives the call that opens it, so it must not use that call's signal.
    const opened = await this.#transport.duplex<SignStreamRequest, SignStreamResponse__Output>(
      PATH,
      requestCodec,
      responseCodec,
      { deadlineAt: context.deadlineAt, signal: undefined },
    );
    const { promise: over, resolve: finish } = Promise.withResolvers<void>();
    const pipe: Pipe = {
      stream: opened.stream,
      waiting: new Map(),
      isCurrent: opened.isCurrent,
      retryIfRenewed: opened.retryIfRenewed,
      liveness: opened.liveness,
      drained: undefined,
      isOver: false,
      over,
    };
    this.#pipes.add(pipe);
    const close = (error: LastmileError): void => {
      if (pipe.isOver) return;
      pipe.isOver = true;
      this.#pipes.delete(pipe);
      unregister();
      opened.release();
      for (const waiter of pipe.waiting.values()) waiter.reject(error);
      pipe.waiting.clear();
      finish();
    };
    const unregister = pipe.liveness.whenDead(() => {
      pipe.stream.cancel();
      close(connectionDead());
    });
    pipe.stream.on('data', (response: SignStreamResponse__Output) => {
      pipe.liveness.heard();
      const waiter = pipe.waiting.get(response.requestId);
      // The request has already timed out or been aborted.
      if (waiter === undefined) return;
      pipe.waiting.delete(response.requestId);
      if (response.signed) waiter.resolve(response.signed);
      else if (response.error) waiter.reject(fromStatus(response.error));
      else
        waiter.reject(
          new LastmileError('INTERNAL', 'the response has neither a signature nor an error', {
            code: 'INTERNAL',
            performed: 'unknown',
          }),
        );
      halfCloseWhenIdle(pipe, false);
    });
    pipe.stream.on('error', (error: ServiceError) => close(asStreamFailure(fromServiceError(error))));
    pipe.stream.on('end', () =>
      close(new LastmileError('CONNECTION_LOST', 'the broker ended the stream', { performed: 'unknown' })),
    );
    return pipe;
  }
}

/** A stream's status says nothing about its requests, so `performed` is `unknown`, except for BROKER_UNREACHABLE. */
function asStreamFailure(error: LastmileError): LastmileError {
  if (error.performed === 'unknown' || error.reason === 'BROKER_UNREACHABLE') return error;
  return new LastmileError(error.reason, error.message, {
    code: error.code,
    performed: 'unknown',
    metadata: error.metadata,
    cause: error.cause,
  });
}

/** How long the broker has to end a half-closed stream. A silent connection would stay open until its keepalive fails. */
const END_LIMIT_MS = 1000;
const retiring = new WeakSet<Pipe>();

/** Half-closes a retired stream once no request is waiting on it. `retire` marks the stream as retired. */
function halfCloseWhenIdle(pipe: Pipe, retire: boolean): void {
  if (retire) retiring.add(pipe);
  if (!retiring.has(pipe) || pipe.waiting.size > 0 || pipe.isOver || pipe.stream.writableEnded) return;
  pipe.stream.end();
  const timer = setTimeout(() => pipe.stream.cancel(), END_LIMIT_MS);
  void pipe.over.then(() => clearTimeout(timer));
}
