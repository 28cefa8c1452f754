/** Takes deadlines and stream sizes off HTTP/2 streams before grpc-js makes calls of them. */

import { subscribe } from 'node:diagnostics_channel';
import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { Duplex } from 'node:stream';
import { LOG_PREFIX } from '../protocol.ts';

/** A client that has been answered and has not ended its request by then gets no more time for it. */
const LINGER_MS = 1_000;

/** What grpc-js knows of an HTTP/2 stream, and does not show. */
export interface Arrival {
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
 * HTTP/2 streams in the moment before grpc-js makes calls of them.
 *
 * It gathers a message for as long as the caller likes, and hands whatever deadline a caller names to a timer of 32
 * bits. So the deadline is taken out here when it is not below the maximum, and each call is given its stream, on which
 * the length of a message can be read before the message is held.
 *
 * Node tells of every stream of the process synchronously (`http2.server.stream.created`), and emits it on its
 * session afterwards: that is where grpc-js, and this, listen.
 */
export class Arrivals {
  maxDeadlineMs: number;
  readonly #followed = new WeakSet<ServerHttp2Session>();
  /** Answered, not ended by their clients, and since when. */
  readonly #lingering = new Map<ServerHttp2Stream, number>();
  #current: Arrival | undefined;

  constructor(maxDeadlineMs: number) {
    this.maxDeadlineMs = maxDeadlineMs;
  }

  /**
   * To be called once, before the first connection.
   *
   * @param onLogFile takes GET and HEAD below `LOG_PREFIX`, which grpc-js then does not see
   */
  follow(onLogFile?: (arrival: Arrival, path: string) => void): void {
    subscribe('http2.server.stream.created', (message) => {
      const { session } = (message as { readonly stream: ServerHttp2Stream }).stream;
      if (session === undefined || this.#followed.has(session as ServerHttp2Session)) return;
      this.#followed.add(session as ServerHttp2Session);
      // One before grpc-js, one after it.
      session.prependListener('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
        if (isBeyond(headers['grpc-timeout'], this.maxDeadlineMs)) delete headers['grpc-timeout'];
        stream.push = pushWithoutNeighbours;
        stream.on('close', forgetCall);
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
        // Nobody has made a call of it: it was refused for its path or its content type.
        if (this.#current?.stream === stream) this.leave(stream);
        this.#current = undefined;
      });
      if (onLogFile !== undefined) divertLogFiles(session as ServerHttp2Session, onLogFile);
    });
  }

  /** The stream of the call that grpc-js is making. @throws Error when there is none: a call that nothing bounds */
  take(): Arrival {
    const arrival = this.#current;
    if (arrival === undefined) throw new Error('a call without its HTTP/2 stream');
    this.#current = undefined;
    return arrival;
  }

  /** Its call has its answer. What its client still sends is thrown away, and the stream does not stay open for it. */
  leave(stream: ServerHttp2Stream): void {
    if (stream.readableEnded || stream.closed) return;
    stream.resume();
    // Not at once: a stream that is closed loses the answer that has not left yet.
    this.#lingering.set(stream, performance.now());
    stream.once('close', () => this.#lingering.delete(stream));
  }

  /** To be called about twice a second. */
  sweep(now: number): void {
    for (const [stream, since] of this.#lingering) {
      if (now - since < LINGER_MS) return;
      stream.close();
    }
  }
}

/** Stands in for the session's listeners: grpc-js would answer 415 to what is not gRPC. */
function divertLogFiles(session: ServerHttp2Session, take: (arrival: Arrival, path: string) => void): void {
  const others = session.listeners('stream');
  session.removeAllListeners('stream').on('stream', (stream, headers, ...rest) => {
    const { ':method': method, ':path': path = '' } = headers;
    if ((method === 'GET' || method === 'HEAD') && stream.endAfterHeaders && path.startsWith(LOG_PREFIX))
      take({ stream, headerBytes: sizeOf(headers) }, path.slice(LOG_PREFIX.length));
    else for (const other of others) other.call(session, stream, headers, ...rest);
  });
}

/**
 * Node hands the data of a stream on as slices of all that it read from the connection at once, which is kept for as long
 * as the slice is: one byte of a message that is waited for would hold 16 KiB. What is a small part is copied out of it.
 */
function pushWithoutNeighbours(this: ServerHttp2Stream, piece: unknown, encoding?: BufferEncoding): boolean {
  if (!(piece instanceof Uint8Array) || piece.length * 2 > piece.buffer.byteLength)
    return Duplex.prototype.push.call(this, piece, encoding);
  // Not from the pool, whose buffers are shared as well.
  const own = Buffer.allocUnsafeSlow(piece.length);
  own.set(piece);
  return Duplex.prototype.push.call(this, own, encoding);
}

/**
 * Closed streams reach the old generation, with Node's own objects for them. By these listeners of grpc-js, the call would go
 * with its stream: metadata, buffers and all that is kept for it here.
 */
function forgetCall(this: ServerHttp2Stream): void {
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

/** Whether this is no deadline below `maxMs`: a later one, or none that can be read. */
export function isBeyond(timeout: string | readonly string[] | undefined, maxMs: number): boolean {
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

const PREFIX_BYTES = 5;
/** Each piece of a message that waits for the others costs an object. Libraries send them by kilobytes. */
const MIN_PIECE_BYTES = 256;
const SMALL_PIECES = 64;

/** Reads the lengths in gRPC's framing (a flag, four bytes of length, the message), and keeps nothing. */
export class Lengths {
  /** Called before the first byte of a message is taken. False: no more is wanted. */
  readonly #announced: (bytes: number, isCompressed: boolean) => boolean;
  /** Called when a message comes in more pieces than it may. */
  readonly #scattered: () => void;
  #pieces = 0;
  #prefixLength = 0;
  #isCompressed = false;
  #bytes = 0;
  #missing = 0;
  /** When the first byte of the newest message came. */
  #begunAt = 0;

  constructor(announced: (bytes: number, isCompressed: boolean) => boolean, scattered: () => void) {
    this.#announced = announced;
    this.#scattered = scattered;
  }

  /** Whether a message has begun before `time` (`performance.now()`) and is not whole. */
  isWithinSince(time: number): boolean {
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
      if (!this.#announced(this.#bytes, this.#isCompressed)) return;
    }
    if (this.#missing === 0) return;
    this.#pieces += 1;
    if (this.#pieces > SMALL_PIECES + this.#bytes / MIN_PIECE_BYTES) this.#scattered();
  }
}
