/** Delivers OTLP/HTTP requests and JSON lines by HTTP POST. */

import { validateHeaderName, validateHeaderValue } from 'node:http';
import { type HttpRequest, request } from '../../../../common/http/http-client.ts';
import { DeliveryError, quoteReceiver, retryAfter } from '../outbound/delivery-error.ts';
import { MAX_ANSWER_BYTES, refuseWebPage } from '../outbound/web-page.ts';
import { readErrorMessage } from './otlp.ts';

export class StatusError extends DeliveryError {
  readonly status: number;

  constructor(status: number, quotedReason: string, retryAfterMs: number | undefined) {
    super(`status ${status}${quotedReason}`, retryAfterMs);
    this.status = status;
  }
}

interface Post extends HttpRequest {
  /** From `headers_file`. They override `headers`. */
  readonly secretHeaders: Readonly<Record<string, string>>;
}

/** Returns the start of a 2xx response body. Does not follow redirects. @throws DeliveryError, or the system error */
export function post(url: URL, body: string | Buffer, options: Post): Promise<Buffer> {
  const { secretHeaders } = options;
  const headers = { 'user-agent': 'lastmile-courier', ...options.headers, ...secretHeaders };
  return request(url, { ...options, headers, body }, async ({ status, headers, read }) => {
    if (status >= 200 && status < 300) {
      const accepted = await read(MAX_ANSWER_BYTES);
      refuseWebPage(accepted, headers['content-type']);
      return accepted;
    }
    // Report the status even if the body is cut off.
    const answer = await read(MAX_ANSWER_BYTES).catch(() => Buffer.alloc(0));
    const reason = quoteReceiver(readErrorMessage(answer, headers['content-type']), secretHeaders);
    throw new StatusError(status, reason, retryAfter(headers['retry-after']));
  });
}

/** Parses `Name: value` lines. @throws Error that never quotes a line, since it may hold a secret */
export function readHeaders(text: string): Record<string, string> {
  const headers = text.split('\n').flatMap((line, i) => {
    if (line.trim() === '') return [];
    const [, name = '', value = ''] = /^([^:]+):\s*(.+)$/.exec(line.trim()) ?? [];
    try {
      validateHeaderName(name);
      validateHeaderValue(name, value);
    } catch {
      throw new Error(`line ${i + 1} of \`headers_file\` is not \`Name: value\``);
    }
    return [[name.toLowerCase(), value]];
  });
  return Object.fromEntries(headers);
}
