/** Describes failed delivery attempts for every kind of receiver. */

import { EgressError } from '../../../../common/http/connect.ts';

/** Why a delivery failed. The message is bounded, and quotes the receiver only through `quoteReceiver`. */
export class DeliveryError extends Error {
  override readonly name = 'DeliveryError';
  readonly retryAfterMs: number | undefined;

  constructor(message: string, retryAfterMs?: number) {
    super(message);
    this.retryAfterMs = retryAfterMs;
  }
}

const MAX_RETRY_AFTER_S = 3_600;
const MAX_QUOTED_LENGTH = 200;

export function reasonOf(error: NodeJS.ErrnoException): string {
  if (error instanceof EgressError) return error.message;
  if (error.name === 'AbortError' || error.name === 'TimeoutError') return 'no answer in time';
  // Report only the code, which comes from a fixed set. The message may quote a certificate.
  return /^[A-Z0-9_]{1,64}$/.test(error.code ?? '') ? (error.code ?? '') : error.name.slice(0, 64);
}

/** `Retry-After`, given in seconds or as an HTTP date, in milliseconds. */
export function retryAfter(header = '', now = Date.now()): number | undefined {
  const untilDate = header.endsWith(' GMT') ? Date.parse(header) - now : Number.NaN;
  const ms = /^\d{1,6}$/.test(header) ? Number(header) * 1000 : untilDate;
  return ms >= 0 ? Math.min(ms, MAX_RETRY_AFTER_S * 1000) : undefined;
}

/** Returns `: "text"` or nothing. Removes secret header values, because some receivers echo a refused credential. */
export function quoteReceiver(text: string, secretHeaders: Readonly<Record<string, string>>): string {
  const secrets = Object.values(secretHeaders).map((value) => value.replace(/^\S+ +/, ''));
  const line = secrets
    .sort((a, b) => b.length - a.length)
    .reduce((rest, secret) => rest.replaceAll(secret, '***'), text)
    .replace(/[\s\p{C}]+/gu, ' ')
    .trim();
  return line === '' ? '' : `: "${line.slice(0, MAX_QUOTED_LENGTH)}"`;
}
