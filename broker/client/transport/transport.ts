/** Calls a broker with deadlines, idempotency keys and retries. */

import { randomBytes } from 'node:crypto';
import type { ClientDuplexStream } from '@grpc/grpc-js';
import { type EncryptionContext, nonEmptyContext } from '../../base/context-limits.ts';
import type { Codec } from '../../proto/codec.ts';
import { checkedBytes, checkedObject, checkedOptions } from './arguments.ts';
import { CallQueue } from './call-queue.ts';
import type { Connection, Route, Routes, SvidState } from './connection.ts';
import { LastmileError } from './errors.ts';
import type { IdentityOptions } from './identity-options.ts';
import type { Liveness } from './liveness.ts';
import { Prover } from './prover.ts';
import { type CallContext, jitteredBackoff, type RetryPolicy, withRetries } from './retry.ts';
import { Slots } from './slots.ts';
import { CLOCKS, type SvidClocks } from './svid.ts';
import { createTracer, type OpenTelemetryApi, type Traced } from './tracing.ts';
import { writeAheadOn } from './write-ahead.ts';

/** Your own description of a key use. It is audited, approvers see and sign it, and rules can require it. */
export interface RequestContext {
  /** The program that uses the key, such as `jarsigner`. At most 128 bytes. */
  readonly tool?: string | undefined;
  /** The object of the operation, such as a file name or an image reference. At most 512 bytes. */
  readonly artefact?: string | undefined;
  /** Why the key is used. At most 512 bytes. */
  readonly reason?: string | undefined;
  /** A reference to a change or an incident. At most 128 bytes. */
  readonly ticket?: string | undefined;
}

/** The options of `connect`: the broker's address and the workload's identity. */
export interface ConnectOptions extends IdentityOptions {
  /** The gateway's `host:port`, or a comma-separated list of brokers in one cluster. The client uses one at a time. */
  readonly target: string;
  /** The broker's SPIFFE ID. The client rejects any other server, regardless of its host name. */
  readonly brokerId: string;
  /** The default deadline of a call, in milliseconds. Defaults to 5000. */
  readonly deadlineMs?: number;
  /** Maximum attempts per call, including the first, unless it waits for approval. Defaults to as many as fit in the deadline. */
  readonly maxAttempts?: number;
  /** The `@opentelemetry/api` module. Each call then gets a span, and the broker's spans join its trace. */
  readonly openTelemetry?: OpenTelemetryApi;
  /** The default context of every key use. */
  readonly context?: RequestContext | undefined;
  /** @deprecated Has no effect. */
  readonly strict?: boolean;
  /** Further calls wait in the client, within their deadlines. Watches and waits for approval do not count. Defaults to 128. */
  readonly maxInFlight?: number;
  /** Lets `seal` and `open` reuse data keys. Such uses are not audited, and a freeze reaches them up to `maxAgeMs` late. */
  readonly dataKeyCache?: DataKeyCacheOptions | undefined;
  /** @deprecated Has no effect. */
  readonly envelopeVersion?: 4 | undefined;
  /** Reads envelope version 3 under an AES key, which a result of `encrypt` can forge, until stored ones are converted. */
  readonly allowAesEnvelopeV3?: boolean | undefined;
  /** @deprecated Has no effect. */
  readonly refuseAesEnvelopeV3?: boolean | undefined;
}

/** The limits of each cached data key. Both are required. */
export interface DataKeyCacheOptions {
  /** The time from the request for the key to its last use. */
  readonly maxAgeMs: number;
  /** The number of values that one answer of the broker may seal or open. */
  readonly maxUses: number;
}

/** Options for a single call. */
export interface CallOptions {
  /** The deadline in milliseconds from now, including retries. */
  readonly deadlineMs?: number;
  /** Cancels the call. The broker skips any work that it has not started. */
  readonly signal?: AbortSignal;
  /**
   * If the request needs approval, waits for it until the deadline. Otherwise the call rejects with APPROVAL_REQUIRED
   * and the approval request's id in `metadata.approval`. A retry with this option waits for the same approval request.
   */
  readonly waitForApproval?: boolean;
  /** Uses a break-glass rule. The use is flagged in the audit log and triggers notifications. */
  readonly emergency?: boolean;
  /** Describes a key use. Each field replaces that of the client's default context; an empty string removes it. */
  readonly context?: RequestContext | undefined;
  /** Marks the context's `tool` as a default that nobody chose. A grant with `bind` is not tied to such a tool. */
  readonly toolIsDefault?: boolean | undefined;
  /**
   * An idempotency key of 16 to 64 bytes, unique for each request. A string is encoded as UTF-8. Defaults to a random
   * value. A retry with the same id gets the same result and is not charged twice against limits, guards or approvals.
   * To retry from another process after a crash, store the id with the request before you send it.
   * Only the same broker process recognises a retry of an encryption, a decryption or a MAC, from the same client key.
   * `generateDataKey` and `generateRandom` ignore it: each of their retries gets a new value, and is charged.
   */
  readonly requestId?: Uint8Array | string;
  /** Called before each retry with its number (starting at 1) and its cause, for metrics and logs. Must not throw. */
  readonly onRetry?: (retry: number, error: unknown) => void;
}

const REQUEST_ID_BYTES = 16;
const NO_ID = new Uint8Array();
/** Generating this many ids at once costs about the same as generating one. */
const IDS_PER_BATCH = 64;
/** Replaced but never overwritten, because requests that are still retrying hold views into it. */
let idPool = Buffer.alloc(0);
let idPoolOffset = 0;

function randomRequestId(): Uint8Array {
  if (idPoolOffset === idPool.length) {
    idPool = randomBytes(IDS_PER_BATCH * REQUEST_ID_BYTES);
    idPoolOffset = 0;
  }
  idPoolOffset += REQUEST_ID_BYTES;
  return idPool.subarray(idPoolOffset - REQUEST_ID_BYTES, idPoolOffset);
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

export function approvalFields({ waitForApproval, emergency }: CallOptions): object {
  return { ...(waitForApproval === true && { waitForApproval }), ...(emergency === true && { emergency }) };
}

export interface TransportTestHooks extends Partial<SvidClocks> {
  readonly backoff?: (attempt: number) => number;
  readonly firstTarget?: number;
}

interface DuplexCall<In, Out> {
  readonly stream: ClientDuplexStream<In, Out>;
  /** False when newer calls go over another connection: the SVID was renewed, or the gateway has sent GOAWAY. */
  readonly isCurrent: () => boolean;
  /** Returns the error to throw for a refused request. It is retryable if the SVID has since been renewed. */
  readonly retryIfRenewed: (error: unknown) => Promise<unknown>;
  readonly liveness: Liveness;
  /** Call this exactly once, when the stream has ended. */
  readonly release: () => void;
}

export interface UnaryMethod<In extends object, Out extends object> {
  readonly path: string;
  /** True if requests carry an idempotency key, which makes it safe to retry after a lost response. */
  readonly hasRequestId: boolean;
  /** True if each retry gets a new secret. Such a call is retried, but sends no idempotency key. */
  readonly generatesSecret?: boolean;
  /** True if the broker charges each retry, so that a call that may have run must not be retried. */
  readonly chargesRetries?: boolean;
  /** True for a workload's reads, which use no key and are safe to retry without an idempotency key. */
  readonly isReadOnly?: boolean;
  /** True if the broker holds the request until it has news. */
  readonly isLongPoll?: boolean;
  readonly connectLimitMs?: number;
  /** Converts each field to its protobuf type. @throws LastmileError REQUEST_INVALID */
  readonly check?: (request: In) => In;
  readonly request: Codec<In, never>;
  readonly response: Codec<never, Out>;
}

/** 24 days. Node's timers, in both the client and the broker, use 31 bits and fire immediately above 24.8 days. */
const MAX_DEADLINE_MS = 24 * 86_400_000;
const DEFAULT_DEADLINE_MS = 5000;
/** Half of the broker's default `max_streams_per_connection`, which leaves streams for watches, waits and attestation. */
const DEFAULT_MAX_IN_FLIGHT = 128;
/** More than a workload may open under one rule in an hour. */
const MAX_OPENED_APPROVALS = 256;
/** Marks the options of the requests within `asOneCall`. */
const ADMITTED = Symbol('admitted');

export function deadlineMsOf({ deadlineMs }: ConnectOptions): number {
  return Math.min(deadlineMs ?? DEFAULT_DEADLINE_MS, MAX_DEADLINE_MS);
}

/** The call machinery that the workload and control clients share: mTLS, deadlines, retries and error diagnosis. */
export class Transport {
  readonly traced: Traced;
  /** The ids of the latest bound approval requests that this transport's calls opened. */
  readonly openedApprovals: Set<string> = new Set();
  readonly #connection: Connection;
  readonly #routes: Routes;
  readonly #options: ConnectOptions;
  readonly #testHooks: TransportTestHooks;
  #ownsConnection = true;
  #prover: Prover;
  #queue: CallQueue;
  readonly #deadlineMs: number;
  readonly #retry: RetryPolicy;

  constructor(
    options: ConnectOptions,
    connection: Connection,
    routes: Routes,
    testHooks: TransportTestHooks,
  ) {
    this.#connection = connection;
    this.#routes = routes;
    this.#options = options;
    this.#testHooks = testHooks;
    this.traced = createTracer(options.openTelemetry, options.target.replace(/^\[|\]?:\d+(,.*)?$/g, ''));
    this.#prover = new Prover(options, { ...CLOCKS, ...testHooks });
    this.#queue = new CallQueue(new Slots(Number(options.maxInFlight ?? DEFAULT_MAX_IN_FLIGHT)));
    this.#deadlineMs = deadlineMsOf(options);
    this.#retry = {
      maxAttempts: options.maxAttempts ?? Number.POSITIVE_INFINITY,
      backoff: testHooks.backoff ?? jitteredBackoff,
    };
  }

  /** Returns a transport that shares this connection but has its own routes. Closing it leaves the connection open. */
  withRoutes(
    routesOf: (connection: Connection, options: ConnectOptions, testHooks: TransportTestHooks) => Routes,
  ): Transport {
    const routes = routesOf(this.#connection, this.#options, this.#testHooks);
    const other = new Transport(this.#options, this.#connection, routes, this.#testHooks);
    other.#ownsConnection = false;
    other.#prover = this.#prover;
    other.#queue = this.#queue.forSubject();
    return other;
  }

  get retryPolicy(): RetryPolicy {
    return this.#retry;
  }

  get svid(): SvidState {
    const { svid } = this.#connection;
    return { ...svid, refusal: svid.refusal ?? this.#routes.refusal };
  }

  callContext(options: CallOptions, traceparent?: string): CallContext {
    return {
      deadlineAt: performance.now() + Math.min(options.deadlineMs ?? this.#deadlineMs, MAX_DEADLINE_MS),
      signal: options.signal,
      onRetry: options.onRetry,
      waitsForApproval: options.waitForApproval,
      isLong: options.waitForApproval,
      mayAbandon: false,
      isAdmitted: false,
      onOpened: this.#onOpened,
      traceparent,
    };
  }

  readonly #onOpened = (id: string): void => {
    const [oldest] = this.openedApprovals.add(id);
    if (this.openedApprovals.size > MAX_OPENED_APPROVALS) this.openedApprovals.delete(oldest!);
  };

  /** Returns the request's `context` field, or nothing if neither the call nor the client sets any part of it. */
  contextField({ context, toolIsDefault }: CallOptions): object {
    const defaults = this.#options.context;
    if (!context && !defaults) return {};
    const given = Object.entries(context ?? {}).filter(([, value]) => value !== undefined && value !== null);
    const fields = Object.entries({ ...defaults, ...Object.fromEntries(given) });
    const set = fields.filter(([, value]) => (value ?? '') !== '');
    if (set.length === 0) return {};
    return { context: { ...Object.fromEntries(set), ...(toolIsDefault && { toolIsDefault }) } };
  }

  /** Lets a call of several requests finish after `close`. `work` passes the options that it gets to each request. */
  asOneCall<T>(options: CallOptions, work: (options: CallOptions) => Promise<T>): Promise<T> {
    const admitted = { ...options, [ADMITTED]: true };
    return this.#queue.hold(() => work(admitted));
  }

  /** Makes one call, with retries. Rejects only with `LastmileError`. */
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
      ...(method.hasRequestId ? this.contextField(options) : {}),
      ...(method.hasRequestId ? { requestId: method.generatesSecret ? NO_ID : requestIdFor(options) } : {}),
    };
    const checked = method.check?.(complete) ?? complete;
    const bytes = encoded(method.request, checked);
    const { encryptionContext } = checked as { encryptionContext?: EncryptionContext };
    const hasContext = method.hasRequestId && nonEmptyContext(encryptionContext) !== undefined;
    const routes = this.#routes.forRequest?.(complete) ?? this.#routes;
    return this.traced(method.path, (traceparent) => {
      const isIdempotent = (method.hasRequestId && !method.chargesRetries) || method.isReadOnly;
      const context = this.callContext(options, traceparent);
      context.isLong ||= method.isLongPoll;
      context.connectLimitMs = method.connectLimitMs;
      context.mayAbandon = isIdempotent;
      context.isAdmitted = ADMITTED in options;
      const response = withRetries(
        () => this.#attempt(routes, method, bytes, context),
        this.#retry,
        context,
        isIdempotent,
      );
      return hasContext ? response.then(withContextBound) : response;
    });
  }

  /** True if the request needs another credential than that of a stream. */
  hasOwnRoutes(request: object): boolean {
    return this.#routes.forRequest?.(request) !== undefined;
  }

  async #attempt<In extends object, Out extends object>(
    routes: Routes,
    method: UnaryMethod<In, Out>,
    request: Buffer,
    context: CallContext,
  ): Promise<Out> {
    if (!context.isAdmitted) this.#queue.assertOpen();
    context.isAdmitted = false;
    const queue = context.isLong ? undefined : this.#queue;
    const route = await (queue?.acquire(routes, context) ?? routes.acquire(context));
    const sentAt = performance.now();
    try {
      const response = await this.#prover.call(route, method, request, context);
      queue?.release(performance.now() - sentAt);
      return response;
    } catch (error) {
      queue?.release();
      throw await this.#diagnose(error, route, context, routes);
    } finally {
      route.channel.release();
    }
  }

  #diagnose(error: unknown, route: Route, context: CallContext, routes = this.#routes): Promise<unknown> {
    this.#connection.failOverIfNeeded(error, route.channel);
    return error instanceof LastmileError && error.reason === 'BROKER_UNREACHABLE'
      ? this.#connection.diagnoseFailure(route.channel, context, error)
      : routes.retryIfRenewed(error, route);
  }

  async duplex<In extends object, Out extends object>(
    path: string,
    request: Codec<In, never>,
    response: Codec<never, Out>,
    context: CallContext,
  ): Promise<DuplexCall<In, Out>> {
    const route = await this.#routes.acquire(context);
    const { channel } = route;
    const proving = await this.#prover.stream(route, path, context).catch(async (error: unknown) => {
      throw await this.#diagnose(error, route, context).finally(() => channel.release());
    });
    const { connection } = channel;
    writeAheadOn(path);
    const stream = channel.client.makeBidiStreamRequest<In, Out>(
      path,
      (message) => proving.signed(request.encode(message)),
      response.decode,
      proving.metadata,
    );
    return {
      stream,
      isCurrent: () => this.#routes.isCurrent(route) && !connection.isOver && proving.isCurrent(),
      retryIfRenewed: (error) => {
        this.#connection.failOverIfNeeded(error, channel);
        return this.#routes.retryIfRenewed(proving.retryIfFixable(error), route);
      },
      liveness: channel.liveness,
      release: () => channel.release(),
    };
  }

  /** Lets calls that are queued or in flight finish, and rejects new ones. */
  close(): void {
    this.#queue.close(() => {
      this.#routes.close();
      if (this.#ownsConnection) this.#connection.close();
    });
  }
}

/** A result that is not bound to the requested context must not be used. */
function withContextBound<Out extends object>(response: Out): Out {
  if ('encryptionContextBound' in response && response.encryptionContextBound === true) return response;
  throw new LastmileError('PROTOCOL_MISMATCH', 'the broker ignored the encryption context', {
    code: 'INTERNAL',
    performed: 'yes',
  });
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
