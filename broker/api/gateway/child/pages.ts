/** The HTTPS listener that serves the approvers' pages and forwards their API calls to the broker. */

import { isUtf8 } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import {
  MAX_PAGE_BODY_BYTES,
  PAGE_CALLS,
  type PageCall,
  type PageRefusal,
  type PageResponse,
} from '../../../proto/page-calls.ts';
import type { HttpsConfiguration } from '../protocol.ts';
import {
  type HttpsCertificate,
  type HttpsHandlers,
  HttpsListener,
  INACTIVITY_TIMEOUT_MS,
  sendTextAndClose,
} from './https-listener.ts';
import { type PageFile, readPageFiles } from './page-files.ts';

const MAX_IN_FLIGHT = 64;
const MAX_IN_FLIGHT_PER_ADDRESS = 8;
/** Respond before the listener closes the connection as inactive. */
const ANSWER_LIMIT_MS = INACTIVITY_TIMEOUT_MS - 1_000;
/** `__Host-` binds the cookie to this host, TLS and all paths. Other sites and subdomains cannot set it. */
const COOKIE = '__Host-lastmile-sign-in';
const SIGN_IN = /^[A-Za-z0-9_-]{43}$/;

/** Restricts the pages to their own origin, and blocks framing, cross-origin access and markup injection. */
const HEADERS: Readonly<Record<string, string>> = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
    "frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'cross-origin-embedder-policy': 'require-corp',
  'permissions-policy':
    'publickey-credentials-get=(self), publickey-credentials-create=(self), camera=(), microphone=(), geolocation=(), clipboard-read=()',
  'referrer-policy': 'no-referrer',
  'strict-transport-security': 'max-age=31536000',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'cache-control': 'no-store',
};

const STATUS: Readonly<Record<PageRefusal, number>> = {
  'signed-out': 401,
  'request-invalid': 400,
  'not-found': 404,
  refused: 403,
  'too-many-requests': 429,
  unavailable: 503,
};

interface PagesHandlers extends Omit<HttpsHandlers, 'request'> {
  /** Sends a PageCall frame. The response arrives through `answered`. */
  call(id: number, payload: Buffer): void;
  idle(): void;
}

interface PendingCall {
  readonly address: string;
  readonly response: ServerResponse;
  readonly timer: NodeJS.Timeout;
}

/**
 * Runs in the control gateway. It forwards calls without parsing them, the broker makes every decision, and no sign-in
 * state is stored here.
 *
 * To prevent CSRF, a call must have our `Origin` and `Host` and a JSON content type, which no form can send. The cookie
 * is also SameSite=Strict.
 */
export class Pages {
  readonly #handlers: PagesHandlers;
  readonly #files: ReadonlyMap<string, PageFile>;
  readonly #listener: HttpsListener;
  readonly #waiting = new Map<number, PendingCall>();
  readonly #calls = new Map<string, number>();
  #lastId = 0;

  constructor(configuration: HttpsConfiguration, tls: HttpsCertificate, handlers: PagesHandlers) {
    this.#handlers = handlers;
    this.#files = readPageFiles();
    this.#listener = new HttpsListener(configuration, tls, {
      maxConnections: handlers.maxConnections,
      refused: (reason) => handlers.refused(reason),
      request: (request, response) => this.#request(request, response),
    });
  }

  /** Rejects with the system error. */
  listen(descriptor: number): Promise<void> {
    return this.#listener.listen(descriptor);
  }

  /** Starts serving. Until then connections are closed unread, because the process has not dropped privileges. */
  open(): void {
    this.#listener.open();
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  setSockets(count: number): void {
    this.#listener.setSockets(count);
  }

  resize(maxConnections: number): void {
    this.#listener.resize(maxConnections);
  }

  renew(tls: HttpsCertificate): void {
    this.#listener.renew(tls);
  }

  drain(): void {
    void this.#listener.drain(0);
  }

  /** Handles a PageResponse frame. A late one is ignored. */
  answered(id: number, payload: Buffer): void {
    const waiting = this.#take(id);
    if (waiting !== undefined) answer(waiting.response, JSON.parse(payload.toString('utf8')) as PageResponse);
  }

  #request(request: IncomingMessage, response: ServerResponse): void {
    for (const [name, value] of Object.entries(HEADERS)) response.setHeader(name, value);
    const { method, url = '', headers } = request;
    if (headers.host !== this.#listener.authority) {
      sendTextAndClose(response, 421, 'this server is not known by that name');
    } else if (method === 'GET' || method === 'HEAD') {
      this.#serve(url, method, response);
    } else if (method === 'POST') {
      this.#receive(url, request, response);
    } else {
      sendTextAndClose(response, 405, 'GET or POST');
    }
  }

  #serve(url: string, method: string, response: ServerResponse): void {
    // Mail and chat programs append a query string to links.
    const file = this.#files.get(url.replace(/\?.*/s, ''));
    if (file === undefined) {
      sendTextAndClose(response, 404, 'there is no such page');
      return;
    }
    response.writeHead(200, { 'content-type': file.type, 'content-length': file.content.length });
    response.end(method === 'HEAD' ? undefined : file.content);
  }

  #receive(url: string, request: IncomingMessage, response: ServerResponse): void {
    const { headers } = request;
    const name = PAGE_CALLS.find((candidate) => url === `/api/${candidate}`);
    const site = headers['sec-fetch-site'];
    if (name === undefined) sendTextAndClose(response, 404, 'there is no such call');
    else if (
      headers.origin !== `https://${this.#listener.authority}` ||
      (site !== undefined && site !== 'same-origin')
    )
      sendTextAndClose(response, 403, 'cross-origin requests are not allowed');
    else if (headers['content-type'] !== 'application/json')
      sendTextAndClose(response, 415, 'application/json');
    else {
      readBody(request, (body) => {
        if (body === undefined) sendTextAndClose(response, 413, 'the request is too large');
        else if (body === null) sendTextAndClose(response, 400, 'the request is not UTF-8');
        else this.#forward({ name, peer: '', signIn: signInOf(headers.cookie), body }, request, response);
      });
    }
  }

  #forward(call: PageCall, request: IncomingMessage, response: ServerResponse): void {
    const peer = request.socket.remoteAddress ?? '';
    const own = this.#calls.get(peer) ?? 0;
    if (this.#waiting.size >= MAX_IN_FLIGHT || own >= MAX_IN_FLIGHT_PER_ADDRESS) {
      answer(response, {
        ok: false,
        reason: 'too-many-requests',
        message: 'too many concurrent requests: try again',
      });
      return;
    }
    do {
      this.#lastId = (this.#lastId + 1) >>> 0;
    } while (this.#waiting.has(this.#lastId));
    const id = this.#lastId;
    const timer = setTimeout(() => {
      if (this.#take(id) === undefined) return;
      answer(response, { ok: false, reason: 'unavailable', message: 'the broker did not answer in time' });
    }, ANSWER_LIMIT_MS);
    this.#calls.set(peer, own + 1);
    this.#waiting.set(id, { address: peer, response, timer });
    this.#handlers.call(id, Buffer.from(JSON.stringify({ ...call, peer })));
  }

  #take(id: number): PendingCall | undefined {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) return undefined;
    clearTimeout(waiting.timer);
    this.#waiting.delete(id);
    decrement(this.#calls, waiting.address);
    // Wait until the response has been written to its socket.
    if (this.isIdle) waiting.response.once('close', () => this.#handlers.idle());
    return waiting;
  }
}

/** Passes undefined if the body is too long, or null if it is not UTF-8, since replacements would enlarge it. */
function readBody(request: IncomingMessage, done: (body: string | null | undefined) => void): void {
  const chunks: Buffer[] = [];
  let length = 0;
  let isOver = false;
  const finish = (body: string | null | undefined): void => {
    if (isOver) return;
    isOver = true;
    done(body);
  };
  request.on('data', (chunk: Buffer) => {
    length += chunk.length;
    if (length > MAX_PAGE_BODY_BYTES) finish(undefined);
    else chunks.push(chunk);
  });
  request.on('end', () => {
    const bytes = Buffer.concat(chunks);
    finish(isUtf8(bytes) ? bytes.toString('utf8') : null);
  });
  // An aborted request needs no response.
  request.on('error', () => request.destroy());
}

function signInOf(cookies: string | undefined): string | undefined {
  const found = (cookies ?? '')
    .split('; ')
    .filter((cookie) => cookie.startsWith(`${COOKIE}=`))
    .map((cookie) => cookie.slice(COOKIE.length + 1));
  // Duplicate cookies indicate tampering, so ignore both.
  return found.length === 1 && found[0] !== undefined && SIGN_IN.test(found[0]) ? found[0] : undefined;
}

function answer(response: ServerResponse, given: PageResponse): void {
  // Without Max-Age this is a session cookie. The broker expires the sign-in much sooner anyway.
  if (typeof given.signIn === 'string')
    response.setHeader('set-cookie', `${COOKIE}=${given.signIn}; Path=/; Secure; HttpOnly; SameSite=Strict`);
  else if (given.signIn === null)
    response.setHeader('set-cookie', `${COOKIE}=; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age=0`);
  const { signIn: _kept, ...shown } = given;
  const bytes = Buffer.from(JSON.stringify(shown));
  response.writeHead(given.ok ? 200 : STATUS[given.reason], {
    'content-type': 'application/json',
    'content-length': bytes.length,
  });
  response.end(bytes);
}

function decrement(counts: Map<string, number>, name: string): void {
  const left = (counts.get(name) ?? 1) - 1;
  if (left === 0) counts.delete(name);
  else counts.set(name, left);
}
