/** A size- and time-limited HTTP(S) listener for clients without certificates: browsers, verifiers and scrapers. */

import { constants } from 'node:crypto';
import { once } from 'node:events';
import {
  createServer as createHttpServer,
  type Server as HttpServer,
  type IncomingMessage,
  type RequestListener,
  type ServerResponse,
} from 'node:http';
import { createServer, type Server } from 'node:https';
import { type ListenOptions, type Socket, Server as TcpServer } from 'node:net';
import { type HttpsConfiguration, httpsAuthority, type Refusal } from '../protocol.ts';
import { verdictOfTls } from '../refusal.ts';
import { keyOf, UnauthenticatedPool } from './unauthenticated-pool.ts';

const REQUEST_LIMIT_MS = 10_000;
const IDLE_MS = 15_000;
/** An inactive connection is closed after this long, even during a response. */
export const INACTIVITY_TIMEOUT_MS = 15_000;
/** Pending requests per connection. Node alone would accept all that arrive in one read, which can be thousands. */
const MAX_PIPELINED = 16;
const HTTP_LIMITS = {
  maxHeaderSize: 8 * 1024,
  requestTimeout: REQUEST_LIMIT_MS,
  headersTimeout: REQUEST_LIMIT_MS,
  keepAliveTimeout: IDLE_MS,
  insecureHTTPParser: false,
  requireHostHeader: true,
} as const;

/** PEM. */
export interface HttpsCertificate {
  readonly certificate: string;
  readonly key: string;
}

export interface HttpsHandlers {
  readonly maxConnections: number;
  refused(reason: Refusal): void;
  readonly request: RequestListener;
}

export class HttpListener {
  readonly #handlers: HttpsHandlers;
  readonly #server: HttpServer;
  /** Has no per-address limit, since one proxy may front all verifiers. The busiest network is evicted first. */
  readonly #connections: UnauthenticatedPool;
  readonly #answering = new Set<Socket>();
  /** Set while draining, and called when no response is in progress. */
  #onDrained: (() => void) | undefined;
  readonly #unanswered = new WeakMap<Socket, number>();
  /** The chunk being parsed. Set only for plain HTTP. */
  #reading: Buffer | undefined;
  #isOpen = false;
  #maxConnections: number;
  #sockets = Infinity;

  constructor(handlers: HttpsHandlers, secure?: Server) {
    const server = secure ?? this.#plainServer();
    this.#handlers = handlers;
    this.#maxConnections = handlers.maxConnections;
    this.#connections = new UnauthenticatedPool(handlers.maxConnections);
    this.#server = server;
    server.timeout = INACTIVITY_TIMEOUT_MS;
    server.on('request', (request, response) => this.#onRequest(request, response));
    server.on('connection', (socket: Socket) => this.#onConnection(socket));
    server.on('clientError', (_error, socket) => socket.destroy());
  }

  #plainServer(): HttpServer {
    return createHttpServer(HTTP_LIMITS).on('connection', (socket: Socket) =>
      socket.prependListener('data', (chunk: Buffer) => {
        this.#reading = chunk;
      }),
    );
  }

  /** Listens on an inherited descriptor or an address. Rejects with the system error. */
  async listen(at: number | ListenOptions): Promise<void> {
    await once(this.#server.listen(typeof at === 'number' ? { fd: at } : at), 'listening');
  }

  /** Starts serving. Until then connections are closed unread, because the process has not dropped privileges. */
  open(): void {
    this.#isOpen = true;
  }

  resize(maxConnections: number): void {
    this.#maxConnections = maxConnections;
    this.#connections.most = Math.min(maxConnections, this.#sockets);
  }

  /** Keeps the connections within the process's descriptors, so that a newcomer can still evict one. */
  setSockets(count: number): void {
    this.#sockets = Math.max(1, count);
    this.resize(this.#maxConnections);
  }

  /** Resolves when all responses are sent. HTTP/1.1 has no GOAWAY, so clients get `lingerMs` for one more request. */
  async drain(lingerMs: number): Promise<void> {
    this.#isOpen = false;
    await new Promise((resolve) => {
      // Close only the listening socket. The HTTPS server's `close` would also end idle connections.
      TcpServer.prototype.close.call(this.#server, resolve);
      setTimeout(resolve, lingerMs);
    });
    if (this.#answering.size > 0)
      await new Promise<void>((resolve) => {
        this.#onDrained = resolve;
      });
    // Do this last, because it also closes connections whose response is still in the socket buffer.
    this.#server.closeIdleConnections();
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const unanswered = this.#unanswered.get(socket) ?? 0;
    if (socket.destroyed || unanswered >= MAX_PIPELINED) {
      // Corrupt the chunk, or Node keeps parsing it. With TLS, each such chunk costs the client a handshake.
      this.#reading?.fill(0);
      socket.destroy();
      return;
    }
    this.#unanswered.set(socket, unanswered + 1);
    this.#answering.add(socket);
    response.once('close', () => {
      this.#unanswered.set(socket, this.#unanswered.get(socket)! - 1);
      this.#answering.delete(socket);
      if (this.#answering.size === 0) this.#onDrained?.();
    });
    // Under a burst, as after a rotation, close after the response to free the slot for the next client.
    if (!this.#isOpen || this.#connections.isCrowded) response.setHeader('connection', 'close');
    this.#handlers.request(request, response);
  }

  #onConnection(socket: Socket): void {
    const address = socket.remoteAddress;
    if (!this.#isOpen || address === undefined) {
      socket.destroy();
      return;
    }
    const key = keyOf(socket);
    const leaving = this.#connections.come(key, socket, address, performance.now());
    leaving?.destroy();
    if (leaving === socket) this.#handlers.refused('too-many-connections');
    else socket.once('close', () => this.#connections.leave(key, socket));
  }
}

export class HttpsListener extends HttpListener {
  /** The required `Host` value. Other names are rejected to prevent DNS rebinding. */
  readonly authority: string;
  readonly #server: Server;

  constructor(
    { port, name, publicPort }: HttpsConfiguration,
    tls: HttpsCertificate,
    handlers: HttpsHandlers,
  ) {
    const server = createServer({
      ...secureContext(tls),
      ...HTTP_LIMITS,
      ALPNProtocols: ['http/1.1'],
      handshakeTimeout: 5_000,
    });
    super(handlers, server);
    this.authority = httpsAuthority(name, publicPort ?? port);
    this.#server = server;
    server.on('tlsClientError', (error, socket) => {
      handlers.refused(verdictOfTls(error, socket).reason);
      socket.destroy();
    });
  }

  renew(tls: HttpsCertificate): void {
    this.#server.setSecureContext(secureContext(tls));
  }
}

/** Sends a plain-text response and closes the connection without reading the rest of the request. */
export function sendTextAndClose(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, {
    'content-type': 'text/plain; charset=utf-8',
    connection: 'close',
    'content-length': Buffer.byteLength(text),
  });
  response.end(text);
}

function secureContext(tls: HttpsCertificate) {
  return {
    cert: tls.certificate,
    key: tls.key,
    minVersion: 'TLSv1.3' as const,
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}
