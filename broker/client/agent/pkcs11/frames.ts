/** Negotiates the p11-kit RPC version on a socket, splits its input into frames, and writes the replies. */

import type { Duplex } from 'node:stream';
import { EMPTY, MAX_DATA_BYTES, Reader, uint32 } from './wire.ts';

const HEADER_BYTES = 12;
/** Leaves room for a call's other arguments beside its data. */
const MAX_BODY_BYTES = MAX_DATA_BYTES + 1024;
/** Enough of an oversized body to identify its call and session. */
const OVERSIZED_PREFIX_BYTES = 64;
/** Applies only inside a frame: applications keep idle connections for as long as they run. */
const STALL_MS = 30_000;

export type Reply = readonly Buffer[];

/** One step of the parser: keep the next `keep` bytes, or discard the next `skip`. */
type Step = { readonly keep: number; readonly isIdle?: boolean } | { readonly skip: number };

/** @param answer must not throw or reject. Its replies are sent in the order in which they complete. */
export function serveFrames(
  socket: Duplex,
  answer: (request: Reader) => Reply | Promise<Reply>,
  warn: (message: string) => void,
): void {
  const send = (code: Buffer, reply: Reply): void => {
    const length = reply.reduce((sum, part) => sum + part.length, 0);
    if (socket.writable) socket.write(Buffer.concat([code, uint32(0), uint32(length), ...reply]));
  };

  function* parse(): Generator<Step, never, Buffer> {
    yield { keep: 1 };
    // Every client supports version 0, whichever maximum it offers.
    socket.write(Buffer.of(0));
    for (;;) {
      const header = yield { keep: HEADER_BYTES, isIdle: true };
      const [code, length] = [Buffer.from(header.subarray(0, 4)), header.readUInt32BE(8)];
      const keep = length > MAX_BODY_BYTES ? OVERSIZED_PREFIX_BYTES : length;
      yield { skip: header.readUInt32BE(4) };
      const body = yield { keep };
      // Discarding an oversized body, instead of disconnecting, spares the application's other sessions.
      yield { skip: length - keep };
      const reply = answer(new Reader(body, keep < length));
      if (reply instanceof Promise) void reply.then(send.bind(undefined, code));
      else send(code, reply);
    }
  }

  const parser = parse();
  let step = parser.next().value;
  let received = 0;
  let partial: Buffer | undefined;
  let stall: NodeJS.Timeout | undefined;
  const isIdle = (): boolean => received === 0 && 'isIdle' in step;
  const expectMore = (): void => {
    stall = setTimeout(() => {
      warn(`closed a connection that sent no complete frame for ${STALL_MS / 1000} s`);
      socket.destroy();
    }, STALL_MS).unref();
  };

  const consume = (chunk: Buffer): void => {
    for (let at = 0; ;) {
      if (isIdle() && socket.writableNeedDrain) {
        // The client is not reading its replies, so stop reading its requests.
        socket.pause();
        if (at < chunk.length) socket.unshift(chunk.subarray(at));
        return;
      }
      const wanted = 'keep' in step ? step.keep : step.skip;
      const piece = wanted === 0 ? EMPTY : chunk.subarray(at, at + wanted - received);
      if (wanted > 0 && piece.length === 0) return;
      if ('keep' in step && piece.length < wanted) {
        partial ??= Buffer.allocUnsafe(wanted);
        piece.copy(partial, received);
      }
      at += piece.length;
      received += piece.length;
      if (received < wanted) return;
      step = parser.next(partial ?? piece).value;
      [received, partial] = [0, undefined];
    }
  };

  expectMore();
  socket.on('data', (chunk: Buffer) => {
    clearTimeout(stall);
    socket.cork();
    consume(chunk);
    socket.uncork();
    if (!isIdle()) expectMore();
  });
  socket.on('drain', () => socket.resume());
  socket.on('error', () => socket.destroy());
  socket.on('end', () => {
    if (!isIdle() && (received > 0 || !('keep' in step && step.keep === 1)))
      warn('a connection ended in the middle of a frame');
    socket.end();
  });
  socket.on('close', () => clearTimeout(stall));
}
