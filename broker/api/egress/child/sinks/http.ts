/** Delivers by HTTP POST: OTLP/HTTP, and JSON lines. */

import { validateHeaderName, validateHeaderValue } from 'node:http';
import { type HttpRequest, request } from '../../../../common/http/http-client.ts';
import { DeliveryError, quoteReceiver, retryAfter } from '../outbound/delivery-error.ts';
import { readErrorMessage } from './otlp.ts';

/** The receiver has answered, and not with a success. */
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

const MAX_ANSWER_BYTES = 64 * 1024;

/** Returns the beginning of a 2xx answer. Redirects are not followed. @throws DeliveryError, or the system's error */
export function post(url: URL, body: string | Buffer, options: Post): Promise<Buffer> {
  const { secretHeaders } = options;
  const headers = { 'user-agent': 'lastmile-courier', ...options.headers, ...secretHeaders };
  return request(url, { ...options, headers, body }, async ({ status, headers, read }) => {
    if (status >= 200 && status < 300) return await read(MAX_ANSWER_BYTES);
    // The status counts even if the body breaks off.
    const answer = await read(MAX_ANSWER_BYTES).catch(() => Buffer.alloc(0));
    const reason = quoteReceiver(readErrorMessage(answer, headers['content-type']), secretHeaders);
    throw new StatusError(status, reason, retryAfter(headers['retry-after']));
  });
}

/** Lines of `Name: value`. @throws Error that quotes none of them */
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
