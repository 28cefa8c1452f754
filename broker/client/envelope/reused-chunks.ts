/**
 * Reads files and pipes into one buffer, so a chunk is valid only until the next one is requested. To keep bytes, use a
 * `ByteSource`. Node's streams allocate every chunk, and collecting those costs more than hashing them.
 */

import { closeSync, fstatSync, open, read, readSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';

const MIN_CHUNK_BYTES = 16 << 10;
/** A larger chunk leaves the processor's cache before it is used. */
const MAX_CHUNK_BYTES = 256 << 10;
/** The thread pool costs more than a read from a regular file, but it lets signals and timers run. */
const READS_PER_TURN = 16;

export async function* fileChunks(path: string): AsyncGenerator<Buffer> {
  const fd = await promisify(open)(path, 'r');
  // Other systems do not report the end of a named pipe to an event loop.
  if (process.platform === 'linux' && fstatSync(fd).isFIFO()) return yield* pipeChunks(fd);
  try {
    yield* descriptorChunks(fd);
  } finally {
    closeSync(fd);
  }
}

/** Bypasses `stdin` if it is the process's own, so nothing may have read from it. */
export async function* inputChunks(stdin: Readable & { isTTY?: boolean }): AsyncGenerator<Buffer> {
  const isOwn = 'fd' in stdin && stdin.fd === 0 && stdin.isTTY !== true;
  if (isOwn && stdin instanceof Socket) return yield* pipeChunks(0);
  if (isOwn && fstatSync(0).isFile()) return yield* descriptorChunks(0);
  for await (const chunk of stdin) yield typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
}

/**
 * Leaves `fd` open, and no read pending when its consumer fails.
 * @param start an offset; without one, it reads from the descriptor's position
 */
export async function* descriptorChunks(fd: number, start?: number): AsyncGenerator<Buffer> {
  const status = fstatSync(fd);
  const size = status.isFile() ? Math.max(status.size, MIN_CHUNK_BYTES) : MAX_CHUNK_BYTES;
  const buffer = Buffer.allocUnsafeSlow(Math.min(size, MAX_CHUNK_BYTES));
  let position = start ?? null;
  for (let count = 0; ; count++) {
    const isSync = status.isFile() && count % READS_PER_TURN !== 0;
    const bytesRead = isSync
      ? readSync(fd, buffer, { position })
      : (await promisify(read)(fd, buffer, 0, buffer.length, position)).bytesRead;
    if (bytesRead === 0) return;
    if (position !== null) position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/** Closes `fd`, unless it is a standard stream. A pipe holds too little to be worth a trip to the thread pool. */
async function* pipeChunks(fd: number): AsyncGenerator<Buffer> {
  const buffer = Buffer.allocUnsafeSlow(MAX_CHUNK_BYTES);
  let arrival = Promise.withResolvers<number>();
  const callback = (length: number): boolean => {
    arrival.resolve(length);
    // Pauses the socket, which would otherwise overwrite the chunk.
    return false;
  };
  const socket = new Socket({ fd, readable: true, writable: false, onread: { buffer, callback } });
  socket.on('end', () => arrival.resolve(0)).on('error', (error) => arrival.reject(error));
  try {
    for (;;) {
      socket.resume();
      const length = await arrival.promise;
      if (length === 0) return;
      arrival = Promise.withResolvers();
      yield buffer.subarray(0, length);
    }
  } finally {
    socket.destroy();
  }
}
