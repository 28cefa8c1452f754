/** Sends every HTTP request of the CLI, the SDK and the agent. `fetch` ignores the proxy that the environment names. */

import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect } from './connect.ts';
import { type Egress, proxyFor } from './proxy.ts';

export interface Message {
  readonly headers: Readonly<Record<string, string>>;
  /** With a body the method is POST, otherwise GET. */
  readonly body?: string | undefined;
}

interface SendOptions {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborting it closes the connection, also while the response is read. */
  readonly signal: AbortSignal;
  readonly warn?: ((message: string) => void) | undefined;
}

/** As in curl, the lower-case variables take precedence, and a proxy without a scheme is `http`. */
function egressFor(url: URL, { env, warn }: SendOptions): Egress | undefined {
  const variable = env['https_proxy'] ? 'https_proxy' : 'HTTPS_PROXY';
  const text = env[variable]?.trim();
  const noProxy = (env['no_proxy'] || env['NO_PROXY'] || '').split(/[\s,]+/);
  // Check the exemptions first, so that a proxy that is not used need not be valid.
  if (!text || proxyFor(url, { proxy: url.origin, noProxy }) === undefined) return undefined;
  const proxy = text.includes('://') ? text : `http://${text}`;
  if (/^https?:/i.test(proxy) && URL.canParse(proxy)) return { proxy, noProxy, variable };
  // Other programs share the variable, and may understand a SOCKS URL.
  warn?.(`ignoring ${variable}, because it is not an http or https URL`);
  return undefined;
}

/** Follows no redirects. */
export async function send(
  url: URL,
  { headers, body }: Message,
  options: SendOptions,
): Promise<IncomingMessage> {
  const socket = await connect(url, { egress: egressFor(url, options), tls: {} }, options.signal);
  const sent = request({
    createConnection: () => socket,
    method: body === undefined ? 'GET' : 'POST',
    path: url.pathname + url.search,
    headers: { host: url.host, 'user-agent': 'lastmile', 'accept-encoding': 'identity', ...headers },
  });
  // An error after the headers also fails the response's stream, where the caller sees it.
  const [response] = await once(sent.on('error', () => undefined).end(body), 'response');
  return response;
}
