/** Serves `/metrics`, `/livez` and `/readyz` from the broker's latest report, which expires if the broker hangs. */

import type { IncomingMessage } from 'node:http';
import { gunzipSync } from 'node:zlib';

/** The broker reports its health several times a second. */
const SILENCE_MS = 5_000;
/** The broker collects metrics at least every 5 s. */
const METRICS_MAX_AGE_MS = 30_000;

const PLAIN_TEXT = 'text/plain; charset=utf-8';
const EXPOSITION = 'text/plain; version=0.0.4; charset=utf-8';

interface PreparedResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | number>>;
  readonly body: Buffer;
}

const OK = textResponse(200, ['ok']);
// These responses close the connection without reading the rest of the request.
const NOT_FOUND = textResponse(404, ['not found: use /metrics, /livez or /readyz'], { connection: 'close' });
const NOT_ALLOWED = textResponse(405, ['GET or HEAD'], { allow: 'GET, HEAD', connection: 'close' });
const HAS_CONTENT = textResponse(400, ['the request must not have a body'], { connection: 'close' });

export class LastReport {
  readonly #now: () => number;
  #readiness = OK;
  #reportedAt = Number.NEGATIVE_INFINITY;
  #metrics:
    | { readonly plain: PreparedResponse; readonly gzip: PreparedResponse; readonly at: number }
    | undefined;

  /** @param now monotonic milliseconds */
  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  updateHealth(notServing: readonly string[]): void {
    this.#readiness = notServing.length === 0 ? OK : textResponse(503, notServing);
    this.#reportedAt = this.#now();
  }

  /** Prepares the plain and gzip responses once, so that a request needs no copy or compression. */
  updateMetrics(gzip: Buffer): void {
    const headers = { 'content-type': EXPOSITION, vary: 'accept-encoding' };
    this.#metrics = {
      plain: prepared(200, gunzipSync(gzip), headers),
      // Copy the payload, which is a slice of a larger pipe read.
      gzip: prepared(200, Buffer.from(gzip), { ...headers, 'content-encoding': 'gzip' }),
      at: this.#now(),
    };
  }

  answer({
    method,
    url = '',
    headers,
  }: Pick<IncomingMessage, 'method' | 'url' | 'headers'>): PreparedResponse {
    if (method !== 'GET' && method !== 'HEAD') return NOT_ALLOWED;
    if (headers['transfer-encoding'] !== undefined || (headers['content-length'] ?? '0') !== '0')
      return HAS_CONTENT;
    const [path] = url.split('?', 1);
    if (path !== '/metrics' && path !== '/livez' && path !== '/readyz') return NOT_FOUND;
    const silentMs = this.#now() - this.#reportedAt;
    if (silentMs >= SILENCE_MS)
      return textResponse(503, [
        `the broker has not reported for ${seconds(silentMs)}: it is hung or stopped`,
      ]);
    if (path === '/livez') return OK;
    if (path === '/readyz') return this.#readiness;
    if (this.#metrics === undefined) return textResponse(503, ['the broker has collected no metrics yet']);
    const ageMs = this.#now() - this.#metrics.at;
    if (ageMs >= METRICS_MAX_AGE_MS)
      return textResponse(503, [
        `the broker has collected no metrics for ${seconds(ageMs)}: see its operational log`,
      ]);
    return acceptsGzip(headers['accept-encoding']) ? this.#metrics.gzip : this.#metrics.plain;
  }
}

/** See RFC 9110, section 12.5.3. A client that does not list gzip gets plain text. */
function acceptsGzip(accepted = ''): boolean {
  return accepted.split(',').some((coding) => {
    const [name, weight = 'q=1'] = coding.split(';').map((part) => part.trim().toLowerCase());
    return name === 'gzip' && Number(weight.slice('q='.length)) > 0;
  });
}

function seconds(milliseconds: number): string {
  return `${Math.floor(milliseconds / 1000)} s`;
}

function textResponse(
  status: number,
  lines: readonly string[],
  headers: PreparedResponse['headers'] = {},
): PreparedResponse {
  return prepared(status, Buffer.from(`${lines.join('\n')}\n`), { 'content-type': PLAIN_TEXT, ...headers });
}

function prepared(status: number, body: Buffer, headers: PreparedResponse['headers']): PreparedResponse {
  const always = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' };
  return { status, body, headers: { ...headers, ...always, 'content-length': body.length } };
}
