/** The HTTP client of the fetcher and the egress process: one request per connection, with limits and no redirects. */

import { request as httpRequest, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { type ConnectOptions, connect, EgressError } from './connect.ts';

export interface HttpRequest extends ConnectOptions {
  readonly headers: Readonly<Record<string, string>>;
  /** With a body the method is POST, otherwise GET. */
  readonly body?: string | Buffer;
  /** Covers the whole request, from the DNS lookup to the last byte. */
  readonly timeoutMs: number;
  /** Runs before anything is sent, and throws to refuse the server. */
  readonly checkPeer?: (socket: Socket) => void;
}

interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** Stops reading once it has more than `maxBytes`, so a longer result is an incomplete body. */
  readonly read: (maxBytes: number) => Promise<Buffer>;
}

/** @throws EgressError, an error named `TimeoutError`, a system error, or the error of `checkPeer` or `handle` */
export async function request<T>(
  url: URL,
  options: HttpRequest,
  handle: (response: HttpResponse) => T | Promise<T>,
): Promise<T> {
  const { body, checkPeer, timeoutMs } = options;
  const signal = AbortSignal.timeout(timeoutMs);
  let socket: Socket | undefined;
  try {
    socket = await connect(url, options, signal);
    checkPeer?.(socket);
    const length = body !== undefined && { 'content-length': Buffer.byteLength(body) };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      httpRequest({
        createConnection: () => socket,
        method: body === undefined ? 'GET' : 'POST',
        path: url.pathname + url.search,
        headers: { host: url.host, ...options.headers, ...length },
      })
        .on('response', resolve)
        .on('error', reject)
        .on('close', () => reject(new EgressError('the receiver closed the connection early')))
        .end(body);
    });
    const { statusCode: status = 0, headers } = response;
    return await handle({ status, headers, read: (maxBytes) => readBody(response, maxBytes, signal) });
  } catch (error) {
    const wasAborted = ['ABORT_ERR', 'ECONNRESET'].includes((error as NodeJS.ErrnoException).code ?? '');
    throw signal.aborted && wasAborted ? signal.reason : error;
  } finally {
    socket?.destroy();
  }
}

async function readBody(response: IncomingMessage, maxBytes: number, signal: AbortSignal): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    length += chunk.length;
    if (length > maxBytes) break;
  }
  // A body without a length ends when the connection closes, so a timeout could be mistaken for its end.
  signal.throwIfAborted();
  return Buffer.concat(chunks);
}
