/**
 * HTTPS for whoever shows no certificate: browsers on the approvers' pages, and verifiers of what is published. What a
 * stranger can make it hold is bounded here: places, bytes of headers, time. Scrapers and probes get the same without TLS.
 */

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
import { keyOf, Strangers } from './strangers.ts';

const REQUEST_LIMIT_MS = 10_000;
const IDLE_MS = 15_000;
/** A connection on which nothing moves for so long is ended, also in the midst of an answer. */
export const SILENCE_MS = 15_000;
/** Requests of one connection that wait for their answers. Node itself takes as many as a read brings: thousands. */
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
  /**
   * All are strangers here: whoever is somebody says so in a request. No address has a limit of its own, because one may stand
   * for all verifiers behind a proxy: they share the places, and the one with most makes way for others.
   */
  readonly #connections: Strangers;
  /** Those with an answer that is not with its client yet. */
  readonly #answering = new Set<Socket>();
  /** While it drains: none is left. */
  #answered: (() => void) | undefined;
  readonly #unanswered = new WeakMap<Socket, number>();
  /** What is being parsed, where that is plain HTTP. */
  #reading: Buffer | undefined;
  #isOpen = false;

  constructor(handlers: HttpsHandlers, secure?: Server) {
    const server = secure ?? this.#plainServer();
    this.#handlers = handlers;
    this.#connections = new Strangers(handlers.maxConnections);
    this.#server = server;
    server.timeout = SILENCE_MS;
    server.on('request', (request, response) => this.#asked(request, response));
    server.on('connection', (socket: Socket) => this.#accepted(socket));
    server.on('clientError', (_error, socket) => socket.destroy());
  }

  #plainServer(): HttpServer {
    return createHttpServer(HTTP_LIMITS).on('connection', (socket: Socket) =>
      socket.prependListener('data', (chunk: Buffer) => {
        this.#reading = chunk;
      }),
    );
  }

  /** Accepts from an inherited socket, or at an address. Rejects with the system's error code. */
  async listen(at: number | ListenOptions): Promise<void> {
    await once(this.#server.listen(typeof at === 'number' ? { fd: at } : at), 'listening');
  }

  /** Until this is called every connection is closed unread: the process has not dropped its privileges yet. */
  open(): void {
    this.#isOpen = true;
  }

  resize(maxConnections: number): void {
    this.#connections.most = maxConnections;
  }

  /**
   * Accepts no more. Resolves when what was asked for is with those who asked.
   *
   * @param lingerMs how long open connections may bring one more request: HTTP/1.1 has no GOAWAY, only `connection: close`
   */
  async drain(lingerMs: number): Promise<void> {
    this.#isOpen = false;
    await new Promise((resolve) => {
      // The listening socket alone: the `close` of HTTPS would end idle connections too.
      TcpServer.prototype.close.call(this.#server, resolve);
      setTimeout(resolve, lingerMs);
    });
    if (this.#answering.size > 0)
      await new Promise<void>((resolve) => {
        this.#answered = resolve;
      });
    // Not before: it ends connections whose answer has been handed to their socket, and is still there.
    this.#server.closeIdleConnections();
  }

  #asked(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const unanswered = this.#unanswered.get(socket) ?? 0;
    if (socket.destroyed || unanswered >= MAX_PIPELINED) {
      // Node parses a read to its end even so, unless it meets an error. With TLS, a handshake is the price of each such read.
      this.#reading?.fill(0);
      socket.destroy();
      return;
    }
    this.#unanswered.set(socket, unanswered + 1);
    this.#answering.add(socket);
    response.once('close', () => {
      this.#unanswered.set(socket, this.#unanswered.get(socket)! - 1);
      this.#answering.delete(socket);
      if (this.#answering.size === 0) this.#answered?.();
    });
    // Many may come at once, as after a rotation: who has his answer leaves his place to the next.
    if (!this.#isOpen || this.#connections.isCrowded) response.setHeader('connection', 'close');
    this.#handlers.request(request, response);
  }

  #accepted(socket: Socket): void {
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
  /** As `Host` must say it. A name that was made to point here is not ours: it must not be answered as if it were. */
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

/** An answer in words, after which the connection ends: what is left of the request is not read. */
export function plain(response: ServerResponse, status: number, text: string): void {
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
