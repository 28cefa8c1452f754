/** Wraps one gRPC channel and its SVID, and makes unary calls on it. */

import {
  type Client,
  connectivityState,
  credentials,
  Metadata,
  type StatusObject,
  status,
} from '@grpc/grpc-js';
import type { Codec } from '../../proto/codec.ts';
import { BoundedClient } from '../workload-api/bounded-client.ts';
import { fromServiceError, LastmileError } from './errors.ts';
import { brokerIdentityCheck, serverName, type Target } from './handshake.ts';
import { Liveness } from './liveness.ts';
import { type CallContext, cancelled, deadlineExceeded } from './retry.ts';
import { isValidAt, type Svid } from './svid.ts';

interface ChannelHooks {
  readonly onBrokerCertificate: ((der: Buffer) => void) | undefined;
  /** These three are as in `Liveness`. */
  readonly isReplaceable: (channel: Channel) => Promise<boolean>;
  readonly onDead: (channel: Channel) => void;
  readonly wall: () => number;
}

/** No attempt to connect takes longer. The gateway itself ends a handshake after 5 s. */
export const MAX_CONNECT_MS = 10_000;
/** grpc-js cannot send an HTTP/2 ping on demand. No broker has this method, so the gateway itself answers at once. */
const PING_PATH = '/lastmile.v1.Connection/Ping';
const NO_RESPONSE: Pick<Codec<never, object>, 'decode'> = { decode: () => ({}) };

/** A reference-counted gRPC channel for one SVID. Once retired, it closes after its last call. */
export class Channel {
  readonly client: Client;
  readonly svid: Svid;
  readonly target: Target;
  readonly liveness: Liveness;
  #inUse = 0;
  #isRetired = false;
  #connection = { isOver: true };

  constructor(
    target: Target,
    brokerId: string,
    svid: Svid,
    maxResponseBytes: number,
    { onBrokerCertificate, isReplaceable, onDead, wall }: ChannelHooks,
  ) {
    this.svid = svid;
    this.target = target;
    this.liveness = new Liveness({
      ping: (onAnswer) => this.#ping(onAnswer),
      isReplaceable: async () => this.isReady && (await isReplaceable(this)),
      onDead: () => onDead(this),
      wall,
    });
    this.client = new BoundedClient(
      target.host.includes(':') ? `[${target.host}]:${target.port}` : `${target.host}:${target.port}`,
      credentials.createFromSecureContext(svid.secureContext, {
        checkServerIdentity: (host, peer) => {
          const error = brokerIdentityCheck(brokerId)(host, peer);
          if (error === undefined) onBrokerCertificate?.(peer.raw);
          return error;
        },
      }),
      MAX_CONNECT_MS,
      {
        'grpc.ssl_target_name_override': serverName(target, brokerId),
        // Operators see this in a key's consumer list. A test checks it against the version in package.json.
        'grpc.primary_user_agent': 'lastmile-client/0.10.0',
        // A retry policy from a DNS record could repeat key uses without the client's knowledge.
        'grpc.service_config_disable_resolution': 1,
        'grpc.enable_channelz': 0,
        // Delay redialling, so that the failed call has time to diagnose the failure and replace the channel.
        'grpc.initial_reconnect_backoff_ms': 1000,
        'grpc.max_reconnect_backoff_ms': 2000,
        // For a connection that carries only watches and waits, whose silence `Liveness` does not notice.
        'grpc.keepalive_time_ms': 10_000,
        'grpc.keepalive_timeout_ms': 5000,
        'grpc.max_receive_message_length': maxResponseBytes,
      },
    );
  }

  /** Makes one unary call, and watches the connection meanwhile. Throws only `LastmileError`. */
  call<Out extends object>(
    path: string,
    request: Buffer,
    response: Codec<never, Out>,
    context: CallContext,
    metadata?: Metadata,
  ): Promise<Out> {
    return call(this.client, path, request, response, context, metadata, this.liveness);
  }

  /** Starts connecting, and waits for the result. Never rejects. */
  async connect(limitMs: number): Promise<'connected' | 'failed' | 'timed out'> {
    const channel = this.client.getChannel();
    const deadlineAt = performance.now() + limitMs;
    for (;;) {
      const state = channel.getConnectivityState(true);
      if (state === connectivityState.READY) return 'connected';
      if (state === connectivityState.TRANSIENT_FAILURE || state === connectivityState.SHUTDOWN) {
        return 'failed';
      }
      const remainingMs = deadlineAt - performance.now();
      if (remainingMs <= 0) return 'timed out';
      await new Promise((changed) =>
        channel.watchConnectivityState(state, Date.now() + remainingMs, changed),
      );
    }
  }

  #ping(onAnswer: () => void): () => void {
    if (!this.isReady) return () => undefined;
    return startCall(
      this.client,
      PING_PATH,
      Buffer.alloc(0),
      new Metadata(),
      Number.POSITIVE_INFINITY,
      (ended) => {
        if (isAnswer(ended)) onAnswer();
      },
    );
  }

  /** A broker at a connection limit completes the handshake and then refuses each call. Returns that refusal, if any. */
  async limitRefusal(context: CallContext): Promise<LastmileError | undefined> {
    try {
      await call(this.client, PING_PATH, Buffer.alloc(0), NO_RESPONSE, context);
    } catch (error) {
      if (error instanceof LastmileError && error.reason === 'BUSY') return error;
    }
    return undefined;
  }

  retain(): void {
    this.#inUse++;
  }

  release(): void {
    this.#inUse--;
    if (this.#isRetired && this.#inUse === 0) this.client.close();
  }

  retire(): void {
    if (this.#isRetired) return;
    this.#isRetired = true;
    if (this.#inUse === 0) this.client.close();
  }

  /** Identifies the current TCP connection. `isOver` becomes true on GOAWAY, even while its calls are running. */
  get connection(): { readonly isOver: boolean } {
    if (this.#connection.isOver && this.isReady) {
      const connection = { isOver: false };
      this.#connection = connection;
      this.client
        .getChannel()
        .watchConnectivityState(connectivityState.READY, Number.POSITIVE_INFINITY, () => {
          connection.isOver = true;
        });
    }
    return this.#connection;
  }

  /** True if connected, valid at `wall` (epoch milliseconds), and trusting no root that `next` has dropped. */
  canServeAlongside(next: Svid, wall: number): boolean {
    if (!this.isReady || !isValidAt(this.svid, wall)) return false;
    const trusted = new Set(next.trustBundle.map((root) => root.fingerprint256));
    return this.svid.trustBundle.every((root) => trusted.has(root.fingerprint256));
  }

  get isReady(): boolean {
    if (this.liveness.isDead) return false;
    return this.client.getChannel().getConnectivityState(false) === connectivityState.READY;
  }
}

/** Makes one unary call on a connected channel. Throws only `LastmileError`. */
export function call<Out extends object>(
  client: Client,
  path: string,
  request: Buffer,
  response: Pick<Codec<never, Out>, 'decode'>,
  context: CallContext,
  metadata: Metadata = new Metadata(),
  liveness?: Liveness,
): Promise<Out> {
  const { signal } = context;
  const remainingMs = context.deadlineAt - performance.now();
  if (signal?.aborted) throw cancelled(signal, 'no');
  if (remainingMs <= 0) throw deadlineExceeded('no');
  const { promise, resolve, reject } = Promise.withResolvers<Out>();
  const abort = (): void => {
    cancel();
    reject(cancelled(signal!, 'unknown'));
  };
  const abandon = (): void => {
    context.mayAbandon = false;
    reject(connectionDead());
    cancel();
  };
  const unregister = context.mayAbandon ? liveness?.whenDead(abandon) : undefined;
  const onEnd: OnEnd = (ended, answer) => {
    signal?.removeEventListener('abort', abort);
    unregister?.();
    if (!context.isLong) liveness?.settled();
    if (isAnswer(ended)) liveness?.heard();
    try {
      resolve(outcome(ended, answer, response));
    } catch (error) {
      reject(error);
    }
  };
  const cancel = startCall(client, path, request, metadata, Date.now() + remainingMs, onEnd);
  if (!context.isLong) liveness?.expect();
  signal?.addEventListener('abort', abort, { once: true });
  return promise;
}

export function connectionDead(): LastmileError {
  return new LastmileError('CONNECTION_LOST', 'the connection to the broker stopped answering', {
    performed: 'unknown',
  });
}

/** False if the client itself may have ended the call. A broken connection counts, because gRPC replaces it. */
function isAnswer({ code }: StatusObject): boolean {
  return code !== status.DEADLINE_EXCEEDED && code !== status.CANCELLED;
}

type OnEnd = (ended: StatusObject, answer: Buffer | undefined) => void;

const CALL_METHODS = [
  'start',
  'startRead',
  'sendMessageWithContext',
  'halfClose',
  'cancelWithStatus',
] as const;
const asIs = (bytes: Buffer): Buffer => bytes;

/**
 * Avoids `makeUnaryRequest`, which adds a stack trace, an emitter and interceptors to every call. The channel's own
 * call is opaque in grpc-js, so the public API takes over if it changes. Returns a function that cancels the call.
 */
function startCall(
  client: Client,
  path: string,
  request: Buffer,
  metadata: Metadata,
  deadline: number,
  onEnd: OnEnd,
): () => void {
  const direct = client.getChannel().createCall(path, deadline, null, null, null);
  if (!CALL_METHODS.every((name) => typeof direct[name] === 'function')) {
    direct.cancelWithStatus?.(status.CANCELLED, 'never started');
    const started = client.makeUnaryRequest(
      path,
      asIs,
      asIs,
      request,
      metadata,
      { deadline },
      (error, answer) => onEnd(error ?? { code: status.OK, details: '', metadata: new Metadata() }, answer),
    );
    return () => started.cancel();
  }
  let answer: Buffer | undefined;
  direct.start(metadata, {
    onReceiveMetadata: () => undefined,
    onReceiveMessage: (message: Buffer) => {
      answer = message;
    },
    onReceiveStatus: (ended) => onEnd(ended, answer),
  });
  direct.startRead();
  direct.sendMessageWithContext({}, request);
  direct.halfClose();
  return () => direct.cancelWithStatus(status.CANCELLED, 'cancelled by the caller');
}

function outcome<Out extends object>(
  ended: StatusObject,
  answer: Buffer | undefined,
  codec: Pick<Codec<never, Out>, 'decode'>,
): Out {
  if (ended.code !== status.OK) {
    const error = new Error(`${ended.code} ${status[ended.code]}: ${ended.details}`);
    throw fromServiceError(Object.assign(error, ended));
  }
  try {
    if (answer === undefined) throw new Error('there is no message');
    return codec.decode(answer);
  } catch (cause) {
    throw new LastmileError('INTERNAL', `the response cannot be decoded: ${(cause as Error).message}`, {
      code: 'INTERNAL',
      performed: 'unknown',
      cause,
    });
  }
}
