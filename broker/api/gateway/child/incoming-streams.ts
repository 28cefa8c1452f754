/** Inspects deadlines and message sizes on HTTP/2 streams before grpc-js turns the streams into calls. */

import { subscribe } from 'node:diagnostics_channel';
import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { Duplex } from 'node:stream';
import { maxDeadlineOf } from '../../../base/methods.ts';
import { LOG_PREFIX } from '../protocol.ts';

/** How long a client may keep its request open after the response is sent. */
const LINGER_MS = 1_000;

export interface IncomingStream {
  readonly stream: ServerHttp2Stream;
  readonly headerBytes: number;
  readonly userAgent?: string | undefined;
  /** `lastmile-credential` and `lastmile-proof`. Node joins repeated headers with a comma, which neither may contain. */
  readonly credential?: string | undefined;
  readonly proof?: string | undefined;
  readonly traceparent?: string | undefined;
  /** `performance.now()`. */
  readonly at?: number;
}

/**
 * Intercepts HTTP/2 streams just before grpc-js handles them.
 *
 * grpc-js buffers a message for as long as the caller likes, and passes any caller-supplied deadline to a 32-bit timer.
 * This class removes a deadline at or above the maximum. It also gives each call its stream, so that a message's length
 * can be checked before the message is buffered.
 *
 * Node publishes each new stream synchronously on `http2.server.stream.created` and then emits it on its session, where
 * both grpc-js and this class listen.
 */
export class IncomingStreams {
  maxDeadlineMs: number;
  readonly #hookedSessions = new WeakSet<ServerHttp2Session>();
  /** Streams that have a response but are still open on the client side, with the time of the response. */
  readonly #lingering = new Map<ServerHttp2Stream, number>();
  #current: IncomingStream | undefined;

  constructor(maxDeadlineMs: number) {
    this.maxDeadlineMs = maxDeadlineMs;
  }

  /** Call once, before any connection. `onLogFile` takes GET and HEAD under `LOG_PREFIX`, bypassing grpc-js. */
  follow(onLogFile?: (incoming: IncomingStream, path: string) => void): void {
    subscribe('http2.server.stream.created', (message) => {
      const { session } = (message as { readonly stream: ServerHttp2Stream }).stream;
      if (session === undefined || this.#hookedSessions.has(session as ServerHttp2Session)) return;
      this.#hookedSessions.add(session as ServerHttp2Session);
      // One listener runs before grpc-js's and one after it.
      session.prependListener('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
        const maxMs = maxDeadlineOf(headers[':path'] ?? '', this.maxDeadlineMs);
        if (exceedsMaxDeadline(headers['grpc-timeout'], maxMs)) delete headers['grpc-timeout'];
        stream.push = pushUnshared;
        stream.on('close', detachCall);
        this.#current = {
          stream,
          headerBytes: sizeOf(headers),
          userAgent: headers['user-agent'],
          credential: headers['lastmile-credential']?.toString(),
          proof: headers['lastmile-proof']?.toString(),
          traceparent: headers['traceparent']?.toString(),
          at: performance.now(),
        };
      });
      session.on('stream', (stream: ServerHttp2Stream) => {
        // No call claimed the stream, so grpc-js rejected its path or content type.
        if (this.#current?.stream === stream) this.leave(stream);
        this.#current = undefined;
      });
      if (onLogFile !== undefined) divertLogFiles(session as ServerHttp2Session, onLogFile);
    });
  }

  /** Returns the stream of the call that grpc-js is creating. Throws if there is none: that call would have no limits. */
  take(): IncomingStream {
    const incoming = this.#current;
    if (incoming === undefined) throw new Error('a call without its HTTP/2 stream');
    this.#current = undefined;
    return incoming;
  }

  /** Releases a stream whose response is sent. Discards further input and closes the stream if the client does not. */
  leave(stream: ServerHttp2Stream): void {
    if (stream.readableEnded || stream.closed) return;
    stream.resume();
    // Closing immediately would discard a response that is still buffered.
    this.#lingering.set(stream, performance.now());
    stream.once('close', () => this.#lingering.delete(stream));
  }

  /** Call about twice a second. */
  sweep(now: number): void {
    for (const [stream, since] of this.#lingering) {
      if (now - since < LINGER_MS) return;
      stream.close();
    }
  }
}

/** Replaces the session's listeners, because grpc-js would respond 415 to non-gRPC requests. */
function divertLogFiles(
  session: ServerHttp2Session,
  take: (incoming: IncomingStream, path: string) => void,
): void {
  const others = session.listeners('stream');
  session.removeAllListeners('stream').on('stream', (stream, headers, ...rest) => {
    const { ':method': method, ':path': path = '' } = headers;
    if ((method === 'GET' || method === 'HEAD') && stream.endAfterHeaders && path.startsWith(LOG_PREFIX))
      take({ stream, headerBytes: sizeOf(headers) }, path.slice(LOG_PREFIX.length));
    else for (const other of others) other.call(session, stream, headers, ...rest);
  });
}

/** Copies small chunks, which are slices of a whole socket read. One buffered byte could retain 16 KiB. */
function pushUnshared(this: ServerHttp2Stream, piece: unknown, encoding?: BufferEncoding): boolean {
  if (!(piece instanceof Uint8Array) || piece.length * 2 > piece.buffer.byteLength)
    return Duplex.prototype.push.call(this, piece, encoding);
  // Avoid the buffer pool, which is also shared.
  const own = Buffer.allocUnsafeSlow(piece.length);
  own.set(piece);
  return Duplex.prototype.push.call(this, own, encoding);
}

/** Streams survive into V8's old generation, and grpc-js's listeners would take the call's buffers with them. */
function detachCall(this: ServerHttp2Stream): void {
  this.removeAllListeners('data').removeAllListeners('end');
}

const UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

/** True if the `grpc-timeout` header is present and is either malformed or at least `maxMs`. */
export function exceedsMaxDeadline(timeout: string | readonly string[] | undefined, maxMs: number): boolean {
  if (timeout === undefined) return false;
  const [, digits = '', unit = ''] = /^(\d+)([HMSmun])$/.exec(String(timeout)) ?? [];
  const milliseconds = Number.parseInt(digits, 10) * (UNIT_MS[unit] ?? Number.NaN);
  return !(milliseconds < maxMs);
}

function sizeOf(headers: IncomingHttpHeaders): number {
  let size = 0;
  for (const name in headers) size += name.length + (headers[name]?.length ?? 0);
  return size;
}

export const PREFIX_BYTES = 5;
/** Each buffered fragment of a message costs an object. Real client libraries send fragments of kilobytes. */
const MIN_PIECE_BYTES = 256;
const SMALL_PIECES = 64;

/** Parses gRPC's length prefixes (a flag byte and a four-byte length) without buffering the messages. */
export class LengthPrefixParser {
  /** Called before a message's first byte is consumed. Returns false to stop parsing. */
  readonly #onLength: (bytes: number, isCompressed: boolean) => boolean;
  readonly #onFragmented: () => void;
  #pieces = 0;
  #prefixLength = 0;
  #isCompressed = false;
  #bytes = 0;
  #missing = 0;
  #begunAt = 0;

  constructor(announced: (bytes: number, isCompressed: boolean) => boolean, scattered: () => void) {
    this.#onLength = announced;
    this.#onFragmented = scattered;
  }

  /** True if a message started before `time` (`performance.now()`) and is still incomplete. */
  isIncompleteSince(time: number): boolean {
    return (this.#prefixLength > 0 || this.#missing > 0) && this.#begunAt < time;
  }

  read(chunk: Uint8Array): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#missing > 0) {
        const taken = Math.min(this.#missing, chunk.length - at);
        this.#missing -= taken;
        at += taken;
        continue;
      }
      const byte = chunk[at++]!;
      if (this.#prefixLength === 0) {
        this.#isCompressed = byte !== 0;
        this.#bytes = 0;
        this.#begunAt = performance.now();
      } else this.#bytes = this.#bytes * 256 + byte;
      this.#prefixLength += 1;
      if (this.#prefixLength < PREFIX_BYTES) continue;
      this.#prefixLength = 0;
      this.#missing = this.#bytes;
      this.#pieces = 0;
      if (!this.#onLength(this.#bytes, this.#isCompressed)) return;
    }
    if (this.#missing === 0) return;
    this.#pieces += 1;
    if (this.#pieces > SMALL_PIECES + this.#bytes / MIN_PIECE_BYTES) this.#onFragmented();
  }
}
