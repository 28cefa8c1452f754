/**
 * Holds the published documents as prepared HTTP responses. Only renewalInfo responses, which are too numerous, are
 * built per request.
 *
 * A document is served until `maxAgeSeconds` after the broker last confirmed it, and `Age` reports the elapsed time.
 * Even if the broker cannot withdraw a document, a client that honours `Age` does not keep it beyond that limit.
 */

import { hash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { CertificateUpdate } from '../../../../proto/certificate-update.ts';
import type { StaticDocument } from '../../../../proto/static-document.ts';
import { MAX_DOCUMENTS_BYTES, type PublicationHttpStatus } from '../../protocol.ts';
import { sendTextAndClose } from '../https-listener.ts';
import { RenewalInfo } from './renewal-info.ts';

const PIECE_BYTES = 64 << 10;
const RENEWAL_INFO = '/renewalInfo/';
/** For CRLs and renewalInfo. A cache can hide a revocation for this long. */
const CERTIFICATES_MAX_AGE_SECONDS = 60;

interface Prepared {
  readonly etag: string;
  readonly body: Buffer;
  /** Alternating names and values, the fastest form for `writeHead`. */
  readonly headers: readonly string[];
  readonly unchanged: readonly string[];
  readonly maxAgeSeconds: number;
}

interface Found {
  readonly document: Prepared | undefined;
  readonly vouchedAt: number;
  /** True if a missing document is known not to exist. */
  readonly isComplete: boolean;
}

export class StaticDocuments {
  /** Monotonic clock, in milliseconds. */
  readonly #now: () => number;
  #confirmedAt = 0;
  #parts: Buffer[] = [];
  #partsLength = 0;
  #documents: ReadonlyMap<string, Prepared> | undefined;
  readonly #crls = new Map<string, Prepared>();
  readonly #crlParts: Buffer[] = [];
  readonly #renewals: RenewalInfo;
  /** When the broker last confirmed the CRLs, and when it last confirmed that the certificate list is complete. */
  #crlsAt = Number.NEGATIVE_INFINITY;
  #renewalsAt = Number.NEGATIVE_INFINITY;

  constructor(now: () => number = () => performance.now(), renewals: RenewalInfo = new RenewalInfo()) {
    this.#renewals = renewals;
    this.#now = now;
  }

  vouched(): void {
    this.#confirmedAt = this.#now();
  }

  /** Adds a part, with `following` still to come. The last replaces the set and returns true. Throws if too large. */
  take(following: number, part: Buffer): boolean {
    this.#partsLength += part.length;
    if (this.#partsLength > MAX_DOCUMENTS_BYTES) throw new Error('documents are too long');
    this.#parts.push(part);
    if (following > 0) return false;
    const documents = JSON.parse(Buffer.concat(this.#parts).toString('utf8')) as readonly StaticDocument[];
    this.#parts = [];
    this.#partsLength = 0;
    this.#documents = new Map(
      documents.map((document) => [document.path, prepare(document, Buffer.from(document.body))]),
    );
    this.vouched();
    return true;
  }

  /** @returns the number of certificates that did not fit */
  update(update: CertificateUpdate): number {
    if (update.kind === 'crl') {
      this.#crlParts.push(Buffer.from(update.base64, 'base64'));
      if (update.isLast)
        this.#crls.set(
          update.path,
          prepareCertificateDocument('application/pkix-crl', Buffer.concat(this.#crlParts.splice(0))),
        );
    } else {
      const holding = new Set(update.crls);
      for (const path of this.#crls.keys()) if (!holding.has(path)) this.#crls.delete(path);
      this.#renewals.take(update);
      this.#crlsAt = this.#now();
      if (update.isComplete) this.#renewalsAt = this.#crlsAt;
    }
    return this.#renewals.dropped;
  }

  #find(url: string, response: ServerResponse): Found {
    if (url.startsWith(RENEWAL_INFO)) {
      const info = this.#renewals.find(url.slice(RENEWAL_INFO.length));
      response.setHeader('retry-after', info?.retryAfterSeconds ?? CERTIFICATES_MAX_AGE_SECONDS);
      const document = info && prepareCertificateDocument('application/json', Buffer.from(info.body));
      const vouchedAt = this.#renewalsAt;
      return { document, vouchedAt, isComplete: Number.isFinite(vouchedAt) && this.#renewals.dropped === 0 };
    }
    if (url.endsWith('.crl'))
      return {
        document: this.#crls.get(url),
        vouchedAt: this.#crlsAt,
        isComplete: Number.isFinite(this.#crlsAt),
      };
    return {
      document: this.#documents?.get(url),
      vouchedAt: this.#confirmedAt,
      isComplete: this.#documents !== undefined,
    };
  }

  answer(request: IncomingMessage, response: ServerResponse, authority: string): PublicationHttpStatus {
    const { method, url = '', headers } = request;
    const refused = rejectInvalidRequest(request, response, authority);
    if (refused !== undefined) return refused;
    const { document, vouchedAt, isComplete } = this.#find(url, response);
    if (isComplete && document === undefined) return refuse(response, '404', 'there is no such document');
    const age = Math.floor((this.#now() - vouchedAt) / 1000);
    if (document === undefined || age >= document.maxAgeSeconds) {
      if (!url.startsWith(RENEWAL_INFO)) response.setHeader('retry-after', '1');
      return refuse(response, '503', 'the current document is not available yet');
    }
    const aged = (headers: readonly string[]): string[] => [...headers, 'age', String(age)];
    const known = headers['if-none-match'];
    if (known !== undefined && matchesEtag(document.etag, known)) {
      response.writeHead(304, aged(document.unchanged)).end();
      return '304';
    }
    response.writeHead(200, aged(document.headers));
    if (method === 'HEAD') response.end();
    else send(response, document.body);
    return '200';
  }
}

/** Rejects a request with a wrong host or method, or with a body. Returns undefined if the request is valid. */
export function rejectInvalidRequest(
  { method, headers }: IncomingMessage,
  response: ServerResponse,
  authority: string,
): PublicationHttpStatus | undefined {
  if (!matchesHost(headers.host, authority))
    return refuse(response, '421', 'this server is not known by that name');
  if (method !== 'GET' && method !== 'HEAD') {
    response.setHeader('allow', 'GET, HEAD');
    return refuse(response, '405', 'GET or HEAD');
  }
  if (headers['transfer-encoding'] !== undefined || (headers['content-length'] ?? '0') !== '0')
    return refuse(response, '400', 'the request must not have a body');
  return undefined;
}

/** Writes in chunks, because TLS keeps its own copy of all data that the client has not read. */
function send(response: ServerResponse, body: Buffer): void {
  if (body.length <= PIECE_BYTES) response.end(body);
  else
    response.write(body.subarray(0, PIECE_BYTES), (error) => {
      if (error == null) send(response, body.subarray(PIECE_BYTES));
    });
}

function prepareCertificateDocument(type: string, bytes: Buffer): Prepared {
  return prepare({ type, maxAgeSeconds: CERTIFICATES_MAX_AGE_SECONDS }, bytes);
}

function prepare(
  { type, maxAgeSeconds }: Pick<StaticDocument, 'type' | 'maxAgeSeconds'>,
  bytes: Buffer,
): Prepared {
  const etag = `"${hash('sha256', bytes, 'base64url')}"`;
  // The documents are public, so scripts from any origin may read them.
  const unchanged = [
    'etag',
    etag,
    'cache-control',
    `public, max-age=${maxAgeSeconds}`,
    'access-control-allow-origin',
    '*',
  ];
  const content = [
    'content-type',
    type,
    'content-length',
    String(bytes.length),
    'x-content-type-options',
    'nosniff',
  ];
  return { etag, body: bytes, headers: [...content, ...unchanged], unchanged, maxAgeSeconds };
}

/** Sends an uncacheable error, because a missing document may be published at any moment. */
export function refuse(
  response: ServerResponse,
  status: PublicationHttpStatus,
  text: string,
): PublicationHttpStatus {
  response.setHeader('cache-control', 'no-store');
  sendTextAndClose(response, Number(status), text);
  return status;
}

/** Tolerates an explicit default port and mixed case. */
function matchesHost(host: string | undefined, authority: string): boolean {
  return host === authority || host?.toLowerCase().replace(/:443$/, '') === authority;
}

/** True if `If-None-Match` lists `etag`, by weak comparison (RFC 9110, section 13.1.2). */
function matchesEtag(etag: string, known: string): boolean {
  if (known === etag || known === '*') return true;
  return known.split(',').some((tag) => tag.trim().replace(/^W\//, '') === etag);
}
