/** Makes one HTTP request on a new connection, with no retry and no TLS session resumption. */

import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';

/** POSTs `body` as JSON, if there is one. @throws Error unless the status is 2xx */
export async function send(url: string, options: https.RequestOptions, body?: object) {
  const request = (url.startsWith('https:') ? https : http).request(url, {
    method: body ? 'POST' : 'GET',
    agent: false,
    family: 4,
    signal: AbortSignal.timeout(120_000),
    ...options,
  });
  const [response] = await once(request.end(JSON.stringify(body)), 'response');
  const certificate = response.socket.getPeerX509Certificate?.();
  const content = await text(response);
  if (response.statusCode >= 300) throw new Error(`${url}: ${response.statusCode} ${content}`);
  return { content, certificate, headers: response.headers };
}
