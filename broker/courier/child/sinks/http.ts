/** Delivers by HTTP POST: OTLP/HTTP, and JSON lines. */

import {
  type IncomingMessage,
  request as requestHttp,
  validateHeaderName,
  validateHeaderValue,
} from 'node:http';
import { request as requestHttps } from 'node:https';
import type { SecureContext } from 'node:tls';
import { DeliveryError, retryAfter } from '../outbound/delivery-error.ts';

/** The receiver has answered, and not with a success. */
export class StatusError extends DeliveryError {
  readonly status: number;

  constructor(status: number, retryAfterMs: number | undefined) {
    super(`status ${status}`, retryAfterMs);
    this.status = status;
  }
}

interface Post {
  readonly headers: Readonly<Record<string, string>>;
  readonly secureContext: SecureContext;
  readonly timeoutMs: number;
}

const MAX_ANSWER_BYTES = 64 * 1024;

/** Returns the beginning of a 2xx answer. Redirects are not followed. @throws DeliveryError, or the system's error */
export async function post(
  url: URL,
  body: string | Buffer,
  { headers, secureContext, timeoutMs }: Post,
): Promise<Buffer> {
  const options = {
    method: 'POST',
    agent: false,
    secureContext,
    signal: AbortSignal.timeout(timeoutMs),
    headers: { 'user-agent': 'lastmile-courier', ...headers, 'content-length': Buffer.byteLength(body) },
  };
  const request = (url.protocol === 'https:' ? requestHttps : requestHttp)(url, options);
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request.on('response', resolve).on('error', reject).end(body);
      request.on('close', () => reject(new DeliveryError('the receiver closed the connection early')));
    });
    const { statusCode = 0 } = response;
    if (statusCode < 200 || statusCode > 299)
      throw new StatusError(statusCode, retryAfter(response.headers['retry-after']));
    let answer = Buffer.alloc(0);
    for await (const chunk of response) {
      answer = Buffer.concat([answer, chunk]);
      if (answer.length > MAX_ANSWER_BYTES) break;
    }
    return answer;
  } finally {
    request.destroy();
  }
}

/** @throws DeliveryError unless `answer` is an ExportLogsServiceResponse that rejects no record */
export function requireAllAccepted(answer: string): void {
  let rejected: number;
  try {
    const { partialSuccess } = JSON.parse(answer || '{}') as {
      partialSuccess?: { rejectedLogRecords?: unknown };
    };
    rejected = Number(partialSuccess?.rejectedLogRecords ?? 0);
  } catch {
    throw new DeliveryError('the answer is not OTLP in JSON');
  }
  if (rejected !== 0) throw new DeliveryError(`the collector rejected ${rejected} records`);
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
