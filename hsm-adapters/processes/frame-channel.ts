/** Sends and receives length-prefixed frames on the pipe between the broker and a child. */

import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { countLargeBuffer, discard } from './memory-tuning.ts';

/**
 * Layout: u32be length of the rest · u8 type · u32be id · payload. A reply repeats the id. Each protocol defines its
 * types.
 *
 * Frames from one turn of the event loop share one write. Input is untrusted: an invalid length or a throwing `frame`
 * handler closes the channel, and the owner kills the child. It never causes an uncaught exception.
 */
export const HEADER_BYTES = 9;

/** A gateway's 2 MiB plus names. A message over 1 MiB must reach the broker, whose error explains the alternative. */
export const MAX_FRAME_BYTES = 0x220000;

/** The frame type's flag for traced frames. Each protocol defines which may have it and what they then contain. */
export const TIMED = 0x80;

export interface FrameHandlers {
  /** `payload` is a view of the receive buffer. It stays valid, but keeping a small slice retains the whole buffer. */
  frame(type: number, id: number, payload: Buffer): void;
  /** Called once. `error` is undefined if the peer closed the pipe cleanly. */
  closed(error: FrameError | undefined): void;
}

export class FrameError extends Error {
  override readonly name = 'FrameError';
}

const OUT_BYTES = 1 << 16;

export class FrameChannel {
  readonly #stream: Duplex;
  readonly #handlers: FrameHandlers;
  /** An incomplete frame. The buffer has the frame's full size, or 4 bytes until the length is known. */
  #partial: Buffer | undefined;
  #partialLength = 0;
  #out: Buffer = Buffer.allocUnsafe(OUT_BYTES);
  #outLength = 0;
  #outFrames = 0;
  #flushScheduled = false;
  #flushTimer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(stream: Duplex, handlers: FrameHandlers) {
    this.#stream = stream;
    this.#handlers = handlers;
    stream.on('data', (chunk: Buffer) => this.#receive(chunk));
    stream.on('end', () => this.#ended());
    stream.on('close', () => this.#ended());
    stream.on('error', (cause) => this.#close(new FrameError('pipe failed', { cause })));
  }

  /** The number of queued bytes that the kernel has not accepted yet. */
  get pendingBytes(): number {
    return this.#outLength + this.#stream.writableLength;
  }

  get unsentFrames(): number {
    return this.#outFrames;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Queues a frame. Parts are copied before the call returns. Does nothing once the channel is closed. */
  send(type: number, id: number, ...parts: readonly Uint8Array[]): void {
    this.#put(type, id, parts);
    if (this.#outFrames === 0 || this.#flushScheduled) return;
    this.#flushScheduled = true;
    setImmediate(() => this.flush());
  }

  /** Like `send`, but delays the frame for batching, until the next flush or for at most `milliseconds`. */
  sendWithin(milliseconds: number, type: number, id: number, ...parts: readonly Uint8Array[]): void {
    this.#put(type, id, parts);
    if (this.#outFrames > 0) this.#flushTimer ??= setTimeout(() => this.flush(), milliseconds);
  }

  #put(type: number, id: number, parts: readonly Uint8Array[]): void {
    if (this.#closed) return;
    let length = 0;
    for (const part of parts) length += part.byteLength;
    if (length + 5 > MAX_FRAME_BYTES) throw new FrameError(`frame of ${length} bytes is over the limit`);
    const total = HEADER_BYTES + length;
    if (total > OUT_BYTES) {
      this.flush();
      const frame = Buffer.allocUnsafe(total);
      writeFrame(frame, 0, type, id, parts);
      this.#stream.write(frame, () => this.#discard(frame));
      return;
    }
    if (this.#out.length - this.#outLength < total) this.#makeRoom(total);
    this.#outLength = writeFrame(this.#out, this.#outLength, type, id, parts);
    this.#outFrames += 1;
  }

  flush(): void {
    this.#flushScheduled = false;
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    if (this.#outLength === 0 || this.#closed) return;
    this.#stream.write(this.#out.subarray(0, this.#outLength));
    // Usually the kernel has accepted all bytes, and the buffer is reused. A slowly filled buffer would be promoted to
    // the old generation and freed only by a full GC, which is rare in a worker.
    const isTaken = this.#stream instanceof Socket && this.#stream.writableLength === 0;
    if (!isTaken) {
      // The stream may still reference these bytes. Write the next frames after them, or to a new buffer.
      this.#out = this.#out.subarray(this.#outLength);
      if (this.#out.length < 1024) this.#out = Buffer.allocUnsafe(OUT_BYTES);
    }
    this.#outLength = 0;
    this.#outFrames = 0;
  }

  end(): void {
    this.flush();
    this.#stream.end();
  }

  destroy(): void {
    this.#stream.destroy();
    this.#close(undefined);
  }

  #makeRoom(total: number): void {
    this.flush();
    if (this.#out.length < total) this.#out = Buffer.allocUnsafe(OUT_BYTES);
  }

  /** A socket keeps no chunk that it has emitted or finished writing. Another kind of stream might. */
  #discard(chunk: Buffer): void {
    if (this.#stream instanceof Socket) discard(chunk);
  }

  #receive(chunk: Buffer): void {
    let at = this.#partial === undefined ? 0 : this.#complete(chunk);
    let isLent = false;
    while (!this.#closed && chunk.length - at >= 4) {
      const total = this.#totalAt(chunk, at);
      if (total === undefined) return;
      if (chunk.length - at < total) {
        this.#startPartial(chunk.subarray(at), total);
        at = chunk.length;
        break;
      }
      isLent = true;
      this.#deliver(chunk.subarray(at, at + total));
      at += total;
    }
    if (!this.#closed && at < chunk.length) this.#startPartial(chunk.subarray(at), 4);
    if (!isLent) this.#discard(chunk);
  }

  /** Appends to the incomplete frame. Returns the number of bytes consumed from `chunk`. */
  #complete(chunk: Buffer): number {
    let at = 0;
    for (let partial = this.#partial; partial !== undefined; partial = this.#partial) {
      const taken = chunk.copy(partial, this.#partialLength, at);
      at += taken;
      this.#partialLength += taken;
      if (this.#partialLength < partial.length) break;
      this.#partial = undefined;
      if (partial.length > 4) {
        this.#deliver(partial);
        break;
      }
      const total = this.#totalAt(partial, 0);
      if (total !== undefined) this.#startPartial(partial, total);
    }
    return at;
  }

  /** Allocates the whole frame at once, so that a peer that trickles bytes costs one buffer and no repeated copying. */
  #startPartial(begun: Buffer, total: number): void {
    countLargeBuffer(total);
    this.#partial = Buffer.allocUnsafe(total);
    this.#partialLength = begun.copy(this.#partial);
  }

  #totalAt(data: Buffer, at: number): number | undefined {
    const length = data.readUInt32BE(at);
    if (length >= 5 && length <= MAX_FRAME_BYTES) return 4 + length;
    this.#fail(new FrameError(`frame of ${length} bytes is outside the limits`));
    return undefined;
  }

  #deliver(frame: Buffer): void {
    const type = frame[4]!;
    try {
      this.#handlers.frame(type, frame.readUInt32BE(5), frame.subarray(HEADER_BYTES));
    } catch (cause) {
      this.#fail(
        cause instanceof FrameError
          ? cause
          : new FrameError(`frame of type ${type} was not understood`, { cause }),
      );
    }
  }

  #ended(): void {
    this.#close(this.#partial === undefined ? undefined : new FrameError('pipe ended within a frame'));
  }

  #fail(error: FrameError): void {
    // Report first, so that a supervisor kills the child before the child can see the pipe close.
    this.#close(error);
    this.#stream.destroy();
  }

  #close(error: FrameError | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#flushTimer);
    this.#partial = undefined;
    this.#handlers.closed(error);
  }
}

/** Returns the offset after the frame. */
function writeFrame(
  out: Buffer,
  start: number,
  type: number,
  id: number,
  parts: readonly Uint8Array[],
): number {
  let at = start + HEADER_BYTES;
  for (const part of parts) {
    out.set(part, at);
    at += part.byteLength;
  }
  out.writeUInt32BE(at - start - 4, start);
  out.writeUInt8(type, start + 4);
  out.writeUInt32BE(id, start + 5);
  return at;
}
