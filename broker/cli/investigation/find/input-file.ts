/** Gives the readers of signed files access by offset to a file, or to what was kept of a pipe. */

import { readSync } from 'node:fs';
import { type FileHandle, open, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { type FileBytes, MIB, UnreadableError } from '../../../evidence/find/signed-files/reader.ts';
import { END_BYTES, type SignedFile, signedFileIn } from '../../../evidence/find/signed-files/signed-file.ts';
import { cannotRead } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';

export const MAX_PIPE_BYTES: number = 64 * MIB;

/** False for standard input, a pipe, and a path that cannot be read. */
export async function isRegularFile(context: CliContext, file: string): Promise<boolean> {
  if (file === '-') return false;
  return (await stat(resolve(context.cwd, file)).catch(() => undefined))?.isFile() === true;
}

/** @param file a regular file */
export async function withFile<T>(
  context: CliContext,
  file: string,
  use: (handle: FileHandle) => Promise<T>,
): Promise<T> {
  try {
    await using handle = await open(resolve(context.cwd, file));
    return await use(handle);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    throw cannotRead(file, cause);
  }
}

export async function bytesAt(handle: FileHandle): Promise<FileBytes> {
  const read = (at: number, length: number): Buffer => {
    const bytes = Buffer.alloc(length);
    return bytes.subarray(0, readSync(handle.fd, bytes, 0, length, at));
  };
  return { size: (await handle.stat()).size, read };
}

/** @param file a regular file */
export function signedFileAt(context: CliContext, file: string): Promise<SignedFile | undefined> {
  return withFile(context, file, async (handle) => signedFileIn(await bytesAt(handle)));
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
