/** Gives the readers of signed files access by offset to a file, or to what was kept of a pipe. */

import { readSync } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { type FileBytes, MIB, UnreadableError } from './signed-files/reader.ts';
import { END_BYTES } from './signed-files/signed-file.ts';

export async function bytesAt(handle: FileHandle): Promise<FileBytes> {
  const read = (at: number, length: number): Buffer => {
    const bytes = Buffer.alloc(length);
    return bytes.subarray(0, readSync(handle.fd, bytes, 0, length, at));
  };
  return { size: (await handle.stat()).size, read };
}

/** Keeps the first `limit` bytes of a stream, and enough of its end to recognise a format. */
export class KeptStream implements FileBytes {
  readonly #limit: number;
  #chunks: Buffer[] = [];
  #tail = Buffer.alloc(0);
  size = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  add(chunk: Buffer): void {
    if (this.size < this.#limit) this.#chunks.push(chunk.subarray(0, this.#limit - this.size));
    this.#tail = Buffer.concat([this.#tail, chunk.subarray(-END_BYTES)]).subarray(-END_BYTES);
    this.size += chunk.length;
  }

  read(at: number, length: number): Buffer {
    const inTail = at - (this.size - this.#tail.length);
    if (inTail >= 0) return this.#tail.subarray(inTail, inTail + length);
    if (at + length > this.#limit) {
      throw new UnreadableError(`only ${this.#limit / MIB} MiB of a pipe are kept, so give the file's path`);
    }
    if (this.#chunks.length > 1) this.#chunks = [Buffer.concat(this.#chunks)];
    const [head = Buffer.alloc(0)] = this.#chunks;
    return head.subarray(at, at + length);
  }
}
