/** Serves gRPC methods without TLS on the connections that the agent accepts, and logs every failure. */

import type { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import {
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  ServerInterceptingCall,
  type ServerInterceptor,
  type ServerUnaryCall,
  type sendUnaryData,
} from '@grpc/grpc-js';
import type { Codec } from '../../../proto/codec.ts';
import type { CallOptions } from '../../client.ts';
import { invalidRequest } from '../../transport/errors.ts';
import { describeError, isLogged } from '../core/agent.ts';
import type { Handler } from '../core/service.ts';
import { callStatus } from './status.ts';

export type Stream = ServerDuplexStream<Buffer, Buffer>;

/** The caller's deadline and cancellation. */
export interface Caller {
  /** In milliseconds since the epoch. Infinity if the caller set none. */
  readonly deadline: number;
  readonly signal: AbortSignal;
}

/** Above the broker's 1 MiB, so that its error explains what to do with a large message. */
const MAX_MESSAGE_BYTES = 2 << 20;
const MAX_CALLS_PER_CONNECTION = 256;
const HTTP2_PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const RESPONSE_MARGIN_MS = 100;

const asIs = (bytes: Buffer): Buffer => bytes;

export function callerOf(call: ServerUnaryCall<Buffer, Buffer> | Stream): Caller {
  const cancellation = new AbortController();
  (call as EventEmitter).once('cancelled', () => cancellation.abort());
  return { deadline: Number(call.getDeadline()), signal: cancellation.signal };
}

/** Ends a call to the broker a little before the caller's deadline, so that the caller gets the broker's reason. */
export function within({ deadline, signal }: Caller, options: CallOptions = {}): CallOptions {
  if (deadline === Number.POSITIVE_INFINITY) return { ...options, signal };
  const leftMs = deadline - Date.now();
  const deadlineMs = leftMs - Math.min(RESPONSE_MARGIN_MS, leftMs / 10);
  return { ...options, signal, deadlineMs: Math.min(deadlineMs, options.deadlineMs ?? deadlineMs) };
}

/** @throws LastmileError REQUEST_INVALID */
export function decoded<T>({ decode }: Pick<Codec<never, T>, 'decode'>, bytes: Buffer): T {
  try {
    return decode(bytes);
  } catch (error) {
    throw invalidRequest(`the request is not a valid protobuf message: ${describeError(error)}`);
  }
}

export class GrpcServer implements Handler {
  readonly #server: Server;
  readonly #injector: ReturnType<Server['createConnectionInjector']>;
  readonly #log: (message: string) => void;

  constructor(log: (message: string) => void) {
    this.#log = log;
    this.#server = new Server({
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.max_concurrent_streams': MAX_CALLS_PER_CONNECTION,
      'grpc.enable_channelz': 0,
      interceptors: [loggingOwnErrors(log)],
    });
    logUnknownMethods(this.#server, log);
    this.#injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
  }

  unary(path: string, handle: (request: Buffer, caller: Caller) => Promise<Buffer>): void {
    const serve = (call: ServerUnaryCall<Buffer, Buffer>, respond: sendUnaryData<Buffer>): void =>
      void handle(call.request, callerOf(call)).then(
        (response) => respond(null, response),
        (error: unknown) => respond(callStatus(this.logged(path, error))),
      );
    this.#server.register(path, serve, asIs, asIs, 'unary');
  }

  duplex(path: string, serve: (stream: Stream) => void): void {
    this.#server.register(path, serve, asIs, asIs, 'bidi');
  }

  /** Logs an error once, and returns it. */
  logged(path: string, error: unknown): unknown {
    if (!isLogged(error)) this.#log(`${path}: ${describeError(error)}`);
    return error;
  }

  accept(socket: Socket): void {
    socket.once('readable', () => {
      const first = socket.read() as Buffer | null;
      if (first !== null && HTTP2_PREFACE.startsWith(first.toString('latin1', 0, HTTP2_PREFACE.length))) {
        socket.unshift(first);
        this.#injector.injectConnection(socket);
        return;
      }
      if (first !== null) this.#log('closed a connection that is not HTTP/2: use gRPC without TLS');
      socket.destroy();
    });
  }

  close(): void {
    this.#server.forceShutdown();
  }
}

/** grpc-js itself refuses oversized, truncated and surplus messages. Only its own statuses have no trailers. */
function loggingOwnErrors(log: (message: string) => void): ServerInterceptor {
  return ({ path }, call) => {
    const send = call.sendStatus.bind(call);
    const sendStatus: typeof send = (status) => {
      if (status.code !== 0 && !status.metadata) log(`${path}: ${status.details}`);
      send(status);
    };
    call.sendStatus = sendStatus;
    return new ServerInterceptingCall(call);
  };
}

/** grpc-js has no public hook for these calls. If it renames its lookup, only the log line is lost. */
function logUnknownMethods(server: Server, log: (message: string) => void): void {
  const internals = server as unknown as { _retrieveHandler?: (path: string) => unknown };
  const lookUp = internals._retrieveHandler?.bind(server);
  internals._retrieveHandler = (path) => {
    const handler = lookUp?.(path);
    if (!handler) log(`${path}: this socket does not serve the method`);
    return handler;
  };
}
