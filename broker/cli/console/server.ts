/**
 * Serves the console on loopback to the one browser that opens its one-time address. Browsers send a cookie to every
 * port of a host, so the session cookie is limited to a secret path, which another local server cannot name. A request
 * needs both the path and the cookie.
 */

import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { lastmile } from '../../common/command-hint.ts';
import { contentSecurityPolicy, renderHtml } from '../document/html.ts';
import { type Backend, type Page, problem, renderPage, SCRIPT } from './page.ts';
import { readUpload } from './views/upload.ts';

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
    if (method === 'GET') return await renderPage(backend, path.slice(base.length), params);
    const upload = await readUpload(request, headers['content-type']).catch(() => undefined);
    if (upload === undefined)
      return refusal(
        400,
        'The upload is not valid',
        'The request is not a complete form with one file.',
        'upload one file at a time',
      );
    return await renderPage(backend, path.slice(base.length), params, upload);
  }

  const server = createServer(async (request, response) => {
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
