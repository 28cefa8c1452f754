/** Calls a broker: deadlines, request ids, and retries over channels that follow the SVID. */

import { randomBytes } from 'node:crypto';
import type { ClientDuplexStream } from '@grpc/grpc-js';
import type { Codec } from '../../proto/codec.ts';
import { checkedBytes, checkedObject, checkedOptions } from './arguments.ts';
import type { Connection, Route, Routes, SvidState } from './connection.ts';
import { LastmileError } from './errors.ts';
import type { IdentityOptions } from './identity-options.ts';
import { Prover } from './prover.ts';
import { jitteredBackoff, type Patience, type RetryPolicy, withRetries } from './retry.ts';
import { CLOCKS, type SvidClocks } from './svid.ts';
import { type OpenTelemetryApi, type Traced, tracedBy } from './tracing.ts';
import { writeAheadOn } from './write-ahead.ts';

/** How to reach a broker, and as whom. */
export interface ConnectOptions extends IdentityOptions {
  /** `host:port` of the gateway; or of several brokers of one cluster, with commas between: one is used at a time. */
  readonly target: string;
  /** The broker's own SPIFFE ID; a server with any other is refused, whatever name was dialled. */
  readonly brokerId: string;
  /** For every call that does not say its own; default 5000. */
  readonly deadlineMs?: number;
  /** Attempts of one call, the first included; default: as many as the deadline has room for. */
  readonly maxAttempts?: number;
  /** `import * as openTelemetry from '@opentelemetry/api'`: each call gets a span, and the broker's spans join its trace. */
  readonly openTelemetry?: OpenTelemetryApi;
}

/** Per call. */
export interface CallOptions {
  /** Milliseconds from now, retries included. */
  readonly deadlineMs?: number;
  /** Gives the call up: work that the broker has not begun is not done. */
  readonly signal?: AbortSignal;
  /**
   * Where people have to agree first: wait for them within the deadline. Otherwise the call rejects with
   * APPROVAL_REQUIRED and the approval's id in `metadata.approval`; asked again with this set, it goes on waiting.
   */
  readonly waitForApproval?: boolean;
  /** Break-glass: ask under a rule for emergencies. Loud. */
  readonly emergency?: boolean;
  /**
   * Names the request: 16 to 64 bytes (a string is UTF-8), another for each request, random where it is left out. Made again under the same id,
   * also by another process after this one has ended, a request has the same answer, and uses up nothing twice: limits,
   * guards, approvals. Kept with what was asked for before it is sent, it survives whoever asks.
   */
  readonly requestId?: Uint8Array | string;
  /** For metrics and logs: called before each retry with its number, from 1, and the error that caused it. Must not throw. */
  readonly onRetry?: (retry: number, error: unknown) => void;
}

const REQUEST_ID_BYTES = 16;
/** Drawing random bytes costs the same for one id as for so many. */
const IDS_A_DRAW = 64;
/** Never written to again: an id is a view of it for as long as its request is tried. */
let drawn = Buffer.alloc(0);
let taken = 0;

function randomRequestId(): Uint8Array {
  if (taken === drawn.length) {
    drawn = randomBytes(IDS_A_DRAW * REQUEST_ID_BYTES);
    taken = 0;
  }
  taken += REQUEST_ID_BYTES;
  return drawn.subarray(taken - REQUEST_ID_BYTES, taken);
}

/** @throws LastmileError REQUEST_INVALID */
export function requestIdFor({ requestId }: CallOptions): Uint8Array {
  if (requestId === undefined) return randomRequestId();
  const bytes = checkedBytes(requestId, 'requestId');
  if (bytes.length >= REQUEST_ID_BYTES && bytes.length <= 64) return bytes;
  throw new LastmileError('REQUEST_INVALID', 'requestId must be 16 to 64 bytes', {
    code: 'INVALID_ARGUMENT',
    performed: 'no',
  });
}

/** The call options that travel as fields of the request. */
export function approvalFields({ waitForApproval, emergency }: CallOptions): object {
  return { ...(waitForApproval === true && { waitForApproval }), ...(emergency === true && { emergency }) };
}

/** What a test may put in place of time and chance. */
export interface TransportSeams extends Partial<SvidClocks> {
  readonly backoff?: (attempt: number) => number;
  readonly firstTarget?: number;
}

/** A bidirectional call. */
interface DuplexCall<In, Out> {
  readonly stream: ClientDuplexStream<In, Out>;
  /** False when newer calls go over another connection: the SVID was renewed, or the gateway has sent GOAWAY. */
  readonly isCurrent: () => boolean;
  /** What to say of a request on this stream that was refused with `error`: to try again, if the SVID was renewed meanwhile. */
  readonly orRenewed: (error: unknown) => Promise<unknown>;
  /** To be called once, when the stream is over. */
  readonly release: () => void;
}

/** One method of the public contract with its messages. */
export interface UnaryMethod<In extends object, Out extends object> {
  readonly path: string;
  /** Its requests carry an id, so that a lost answer can be had again. */
  readonly isNamed: boolean;
  /** Returns the request with the declared type in each field. @throws LastmileError REQUEST_INVALID */
  readonly check?: (request: In) => In;
  readonly request: Codec<In, never>;
  readonly response: Codec<never, Out>;
}

/** 24 days. Timers of Node count milliseconds in 31 bits, on both sides: what is longer than 24.8 days would end at once. */
const MAX_DEADLINE_MS = 24 * 86_400_000;
const DEFAULT_DEADLINE_MS = 5000;

export function deadlineMsOf({ deadlineMs }: ConnectOptions): number {
  return Math.min(deadlineMs ?? DEFAULT_DEADLINE_MS, MAX_DEADLINE_MS);
}

/**
 * What clients of the workload gateway and of the control gateway share: mTLS, deadlines,
 * retries, and errors that say what happened.
 */
export class Transport {
  readonly traced: Traced;
  readonly #connection: Connection;
  readonly #routes: Routes;
  readonly #options: ConnectOptions;
  readonly #seams: TransportSeams;
  #ownsConnection = true;
  #prover: Prover;
  readonly #deadlineMs: number;
  readonly #retry: RetryPolicy;

  constructor(options: ConnectOptions, connection: Connection, routes: Routes, seams: TransportSeams) {
    this.#connection = connection;
    this.#routes = routes;
    this.#options = options;
    this.#seams = seams;
    this.traced = tracedBy(options.openTelemetry, options.target.replace(/^\[|\]?:\d+(,.*)?$/g, ''));
    this.#prover = new Prover(options, { ...CLOCKS, ...seams });
    this.#deadlineMs = deadlineMsOf(options);
    this.#retry = {
      maxAttempts: options.maxAttempts ?? Number.POSITIVE_INFINITY,
      backoff: seams.backoff ?? jitteredBackoff,
    };
  }

  /** Another transport on the same connection, with routes of its own. Closing it leaves the connection open. */
  sharing(
    routesOf: (connection: Connection, options: ConnectOptions, seams: TransportSeams) => Routes,
  ): Transport {
    const routes = routesOf(this.#connection, this.#options, this.#seams);
    const other = new Transport(this.#options, this.#connection, routes, this.#seams);
    other.#ownsConnection = false;
    other.#prover = this.#prover;
    return other;
  }

  get retryPolicy(): RetryPolicy {
    return this.#retry;
  }

  get svid(): SvidState {
    const { svid } = this.#connection;
    return { ...svid, refusal: svid.refusal ?? this.#routes.refusal };
  }

  patience(options: CallOptions, traceparent?: string): Patience {
    return {
      deadlineAt: performance.now() + Math.min(options.deadlineMs ?? this.#deadlineMs, MAX_DEADLINE_MS),
      signal: options.signal,
      onRetry: options.onRetry,
      traceparent,
    };
  }

  /** One call, with retries. @throws LastmileError and nothing else */
  async unary<In extends object, Out extends object>(
    method: UnaryMethod<In, Out>,
    request: In,
    options: CallOptions,
  ): Promise<Out> {
    checkedOptions(options);
    // Encoded once: every attempt sends the identical bytes.
    const complete = {
      ...checkedObject(request, 'input'),
      ...approvalFields(options),
      ...(method.isNamed ? { requestId: requestIdFor(options) } : {}),
    };
    const bytes = encoded(method.request, method.check?.(complete) ?? complete);
    return this.traced(method.path, (traceparent) => {
      const patience = this.patience(options, traceparent);
      return withRetries(() => this.#attempt(method, bytes, patience), this.#retry, patience, method.isNamed);
    });
  }

  async #attempt<In extends object, Out extends object>(
    method: UnaryMethod<In, Out>,
    request: Buffer,
    patience: Patience,
  ): Promise<Out> {
    const route = await this.#routes.take(patience);
    try {
      return await this.#prover.call(route, method, request, patience);
    } catch (error) {
      throw await this.#explained(error, route, patience);
    } finally {
      route.lane.release();
    }
  }

  #explained(error: unknown, route: Route, patience: Patience): Promise<unknown> {
    this.#connection.refused(error, route.lane);
    return error instanceof LastmileError && error.reason === 'BROKER_UNREACHABLE'
      ? this.#connection.whyNotConnected(route.lane, patience, error)
      : this.#routes.orRenewed(error, route);
  }

  /** Opens a bidirectional call on a connection that is up. */
  async duplex<In extends object, Out extends object>(
    path: string,
    request: Codec<In, never>,
    response: Codec<never, Out>,
    patience: Patience,
  ): Promise<DuplexCall<In, Out>> {
    const route = await this.#routes.take(patience);
    const { lane } = route;
    const proving = await this.#prover.stream(route, path, patience).catch(async (error: unknown) => {
      throw await this.#explained(error, route, patience).finally(() => lane.release());
    });
    const { connection } = lane;
    writeAheadOn(path);
    const stream = lane.client.makeBidiStreamRequest<In, Out>(
      path,
      (message) => proving.signed(request.encode(message)),
      response.decode,
      proving.metadata,
    );
    return {
      stream,
      isCurrent: () => this.#routes.isCurrent(route) && !connection.isOver && proving.isCurrent(),
      orRenewed: (error) => {
        this.#connection.refused(error, lane);
        return this.#routes.orRenewed(proving.orRetry(error), route);
      },
      release: () => lane.release(),
    };
  }

  /** Calls in flight come to their end; new ones are refused. */
  close(): void {
    this.#routes.close();
    if (this.#ownsConnection) this.#connection.close();
  }
}

function encoded<In extends object>(codec: Codec<In, never>, request: In): Buffer {
  try {
    return codec.encode(request);
  } catch (cause) {
    throw new LastmileError('REQUEST_INVALID', `the request cannot be encoded: ${(cause as Error).message}`, {
      code: 'INVALID_ARGUMENT',
      performed: 'no',
      cause,
    });
  }
}
