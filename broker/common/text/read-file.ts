/** Reads users' files, with a size limit that is checked before and while reading. */

import { accessSync, closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { decodePem, decodeText, InputFileError } from '../../base/decode.ts';

/** For certificates, keys, tokens, passwords and other small files that have no limit of their own. */
const MAX_SMALL_FILE_BYTES = 1 << 20;

/** Pipes and growing files report no true size, so the limit is also checked on each read. */
class BoundedBuffer {
  readonly #path: string;
  readonly #maxBytes: number;
  #buffer: Buffer;
  #length = 0;

  constructor(path: string, size: number, maxBytes: number) {
    this.#path = path;
    this.#maxBytes = maxBytes;
    this.#check(size);
    // One more byte than the size, so that the end of the file is seen without growing.
    this.#buffer = Buffer.alloc(size + 1);
  }

  get free(): Buffer {
    return this.#buffer.subarray(this.#length);
  }

  get content(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Accounts for a read into `free`. @returns false at the end of the file */
  filled(count: number): boolean {
    this.#length += count;
    this.#check(this.#length);
    if (this.#length === this.#buffer.length)
      this.#buffer = Buffer.concat([this.#buffer], Math.min(2 * this.#length + 4096, this.#maxBytes + 1));
    return count > 0;
  }

  #check(size: number): void {
    if (size > this.#maxBytes)
      throw new InputFileError(`${this.#path} is larger than ${this.#maxBytes} bytes`);
  }
}

/** Reads the exact bytes of an open file. @throws InputFileError above the limit, or a system error */
export async function readOpenFile(handle: FileHandle, path: string, maxBytes: number): Promise<Buffer> {
  const buffer = new BoundedBuffer(path, (await handle.stat()).size, maxBytes);
  while (buffer.filled((await handle.read(buffer.free, 0, buffer.free.length, null)).bytesRead));
  return buffer.content;
}

/** Reads the exact bytes of a file or pipe. @throws InputFileError above the limit, or a system error */
export async function readBytes(path: string, maxBytes: number = MAX_SMALL_FILE_BYTES): Promise<Buffer> {
  const handle = await open(path);
  return await readOpenFile(handle, path, maxBytes).finally(() => handle.close());
}

export function readBytesSync(path: string, maxBytes: number = MAX_SMALL_FILE_BYTES): Buffer {
  const descriptor = openSync(path, 'r');
  try {
    const buffer = new BoundedBuffer(path, fstatSync(descriptor).size, maxBytes);
    while (buffer.filled(readSync(descriptor, buffer.free)));
    return buffer.content;
  } finally {
    closeSync(descriptor);
  }
}

/** Reads a text file and decodes it with `decodeText`. @throws InputFileError, or a system error */
export async function readText(path: string, maxBytes?: number): Promise<string> {
  return decodeText(await readBytes(path, maxBytes), path);
}

export function readTextSync(path: string, maxBytes?: number): string {
  return decodeText(readBytesSync(path, maxBytes), path);
}

/** Reads a file of certificates or keys, and decodes it with `decodePem`. @throws InputFileError, or a system error */
export async function readPemFile(path: string, maxBytes?: number): Promise<string> {
  return decodePem(await readBytes(path, maxBytes), path);
}

export function readPemFileSync(path: string): string {
  return decodePem(readBytesSync(path), path);
}

/** True if this user may not read `path`, or may not find out whether it exists. */
export function isDenied(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES';
  }
}
