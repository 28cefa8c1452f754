/**
 * What the broker has last said of itself, as answers to `/metrics`, `/livez` and `/readyz`. It runs out: a broker that hangs or is
 * stopped says nothing more, and is then neither alive nor ready, whatever it said before.
 */

import type { IncomingMessage } from 'node:http';
import { gunzipSync } from 'node:zlib';

/** The broker reports its health several times a second. */
const SILENCE_MS = 5_000;
/** It collects its metrics at least every 5 s. */
const METRICS_MAX_AGE_MS = 30_000;

const WORDS = 'text/plain; charset=utf-8';
const EXPOSITION = 'text/plain; version=0.0.4; charset=utf-8';

interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | number>>;
  readonly body: Buffer;
}

const OK = words(200, ['ok']);
// The connection ends with these: what is left of the request is not read.
const NOT_FOUND = words(404, ['there are /metrics, /livez and /readyz'], { connection: 'close' });
const NOT_ALLOWED = words(405, ['GET or HEAD'], { allow: 'GET, HEAD', connection: 'close' });
const HAS_CONTENT = words(400, ['a request has no content here'], { connection: 'close' });

export class LastReport {
  readonly #now: () => number;
  #readiness = OK;
  #heardAt = Number.NEGATIVE_INFINITY;
  #metrics: { readonly plain: Answer; readonly gzip: Answer; readonly at: number } | undefined;

  /** @param now monotonic milliseconds */
  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** @param notServing why no key is used; empty while the broker serves */
  takeHealth(notServing: readonly string[]): void {
    this.#readiness = notServing.length === 0 ? OK : words(503, notServing);
    this.#heardAt = this.#now();
  }

  /** Both answers are made here, so that a request costs neither a copy nor a compression. */
  takeMetrics(gzip: Buffer): void {
    const headers = { 'content-type': EXPOSITION, vary: 'accept-encoding' };
    this.#metrics = {
      plain: prepared(200, gunzipSync(gzip), headers),
      // A copy: the payload is a slice of all that the pipe brought at once.
      gzip: prepared(200, Buffer.from(gzip), { ...headers, 'content-encoding': 'gzip' }),
      at: this.#now(),
    };
  }

  answer({ method, url = '', headers }: Pick<IncomingMessage, 'method' | 'url' | 'headers'>): Answer {
    if (method !== 'GET' && method !== 'HEAD') return NOT_ALLOWED;
    if (headers['transfer-encoding'] !== undefined || (headers['content-length'] ?? '0') !== '0')
      return HAS_CONTENT;
    const [path] = url.split('?', 1);
    if (path !== '/metrics' && path !== '/livez' && path !== '/readyz') return NOT_FOUND;
    const silentMs = this.#now() - this.#heardAt;
    if (silentMs >= SILENCE_MS)
      return words(503, [`the broker has said nothing for ${seconds(silentMs)}: it hangs or is stopped`]);
    if (path === '/livez') return OK;
    if (path === '/readyz') return this.#readiness;
    if (this.#metrics === undefined) return words(503, ['the broker has collected no metrics yet']);
    const ageMs = this.#now() - this.#metrics.at;
    if (ageMs >= METRICS_MAX_AGE_MS)
      return words(503, [`the broker has collected no metrics for ${seconds(ageMs)}: its log says why`]);
    return acceptsGzip(headers['accept-encoding']) ? this.#metrics.gzip : this.#metrics.plain;
  }
}

/** RFC 9110, section 12.5.3. Whoever does not name it gets the plain text, which all can read. */
function acceptsGzip(accepted = ''): boolean {
  return accepted.split(',').some((coding) => {
    const [name, weight = 'q=1'] = coding.split(';').map((part) => part.trim().toLowerCase());
    return name === 'gzip' && Number(weight.slice('q='.length)) > 0;
  });
}

function seconds(milliseconds: number): string {
  return `${Math.floor(milliseconds / 1000)} s`;
}

function words(status: number, lines: readonly string[], headers: Answer['headers'] = {}): Answer {
  return prepared(status, Buffer.from(`${lines.join('\n')}\n`), { 'content-type': WORDS, ...headers });
}

function prepared(status: number, body: Buffer, headers: Answer['headers']): Answer {
  const always = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' };
  return { status, body, headers: { ...headers, ...always, 'content-length': body.length } };
}
