/**
 * Serves the console on loopback to the one browser that opens its one-time address. Browsers send a cookie to every
 * port of a host, so the session cookie is limited to a secret path, which another local server cannot name. A request
 * needs both the path and the cookie.
 */

import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { LRUCache } from 'lru-cache';
import { lastmile } from '../base/command-hint.ts';
import { contentSecurityPolicy, renderHtml } from '../evidence/document/html.ts';
import { type Backend, type Page, problem, renderPage, SCRIPT } from './page.ts';
import { readUpload, UPLOAD_TYPE, type Upload } from './views/upload.ts';

const HOST = '127.0.0.1';
const HEADERS = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': `${contentSecurityPolicy(SCRIPT)}; frame-ancestors 'none'`,
  'cache-control': 'no-store',
  'referrer-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
};
const NEW_ADDRESS = `stop the console and run ${lastmile`console`} again to get a new address`;
/** The console keeps the digests of this many files, for Back and reload. */
const KEPT_UPLOADS = 20;
/** An export has digests for each of its rows. The latest file is kept whatever its size. */
export const KEPT_ROWS = 20_000;

interface Reply extends Page {
  readonly headers?: Readonly<Record<string, string>>;
}

interface ConsoleServer extends AsyncDisposable {
  /** Contains the one-time secret. */
  readonly address: string;
}

export async function serveConsole(
  backend: Backend,
  port: number,
  onBug: (error: unknown) => void,
): Promise<ConsoleServer> {
  const [secret, base, cookie] = [randomToken(), `/${randomToken()}`, `lastmile-console=${randomToken()}`];
  let isExchanged = false;
  const uploads = new LRUCache<string, Upload>({
    max: KEPT_UPLOADS,
    maxSize: KEPT_ROWS,
    sizeCalculation: keptSize,
  });

  async function answer(request: IncomingMessage): Promise<Reply> {
    const { method, headers, url = '' } = request;
    if (headers.host !== origin.host)
      return refusal(421, 'Wrong host name', `The console answers only at ${origin.host}.`);
    // Another port of this host is `same-site`, so only `same-origin` and the address bar (`none`) are accepted.
    const site = headers['sec-fetch-site'] ?? 'none';
    if (!['none', 'same-origin'].includes(site) || (headers.origin ?? origin.origin) !== origin.origin)
      return refusal(
        403,
        'Request from another site',
        'The console refuses requests from other sites.',
        'paste the address into the address bar',
      );
    if (method !== 'GET' && method !== 'POST')
      return {
        ...refusal(405, 'Method not allowed', 'The console is read-only.'),
        headers: { allow: 'GET, POST' },
      };
    const [, path = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(url)!;
    const params = new URLSearchParams(query);
    const hasCookie = (headers.cookie ?? '').split('; ').some((one) => isEqual(one, cookie));
    if (method === 'GET' && path === '/' && isEqual(params.get('secret') ?? '', secret)) {
      if (isExchanged)
        return refusal(
          403,
          'This address was already used',
          'The address works once. If you did not open it, another program did.',
          NEW_ADDRESS,
        );
      isExchanged = true;
      const session = `${cookie}; Path=${base}/; HttpOnly; SameSite=Strict`;
      return { status: 303, body: '', headers: { location: `${base}/`, 'set-cookie': session } };
    }
    if (!hasCookie || !isEqual(path.slice(0, base.length + 1), `${base}/`))
      return refusal(
        403,
        'No session',
        'Open the address that the console printed when it started.',
        `if it was already used, ${NEW_ADDRESS}`,
      );
    if (method === 'POST') return await receive(request, params);
    return await show(request, path.slice(base.length), params);
  }

  async function show({ headers }: IncomingMessage, path: string, params: URLSearchParams): Promise<Reply> {
    // The script that follows an upload's redirect needs only the address, which it then opens.
    if (headers['prefer'] === 'return=minimal') return { status: 204, body: '' };
    return await renderPage(backend, path, params, uploads.get(params.get('upload') ?? ''));
  }

  /** Redirects to the answer, so that Back and a reload do not send the file again. */
  async function receive(request: IncomingMessage, params: URLSearchParams): Promise<Reply> {
    const name = params.get('name');
    // The encoding of a form would be hashed as if it were the file.
    if (!name || request.headers['content-type'] !== UPLOAD_TYPE) {
      return refusal(
        400,
        'The upload is not valid',
        'Sending a file needs JavaScript.',
        'allow it for this page',
      );
    }
    const id = randomToken();
    // After a full disk, the browser reads the reply only once it has sent the rest.
    const body = request.iterator({ destroyOnReturn: false });
    uploads.set(id, await readUpload(name, body).finally(() => request.resume()));
    return { status: 303, body: '', headers: { location: `${base}/find?upload=${id}` } };
  }

  // Uploading a large file can take longer than Node's default limit.
  const server = createServer({ requestTimeout: 0 }, async (request, response) => {
    const reply = await answer(request).catch((error: unknown): Reply => {
      onBug(error);
      return refusal(
        500,
        'Internal error',
        'The console could not show this page. Its terminal shows the cause.',
      );
    });
    response.writeHead(reply.status, { ...HEADERS, ...reply.headers }).end(reply.body);
  });
  await once(server.listen(port, HOST), 'listening');
  const origin = new URL(`http://${HOST}:${(server.address() as AddressInfo).port}`);
  return {
    address: `${origin.origin}/?secret=${secret}`,
    async [Symbol.asyncDispose]() {
      server.close().closeAllConnections();
      await once(server, 'close');
    },
  };
}

function keptSize(upload: Upload): number {
  const rows = 'item' in upload ? upload.item.rows : undefined;
  return Math.min(1 + (rows?.length ?? 0), KEPT_ROWS);
}

function randomToken(): string {
  return randomBytes(16).toString('hex');
}

function isEqual(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)];
  return a.length === b.length && timingSafeEqual(a, b);
}

function refusal(status: number, title: string, message: string, advice?: string): Page {
  return { status, body: renderHtml(problem(title, message, advice)) };
}
