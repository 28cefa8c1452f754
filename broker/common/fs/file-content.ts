/** A file as it was when it was read, or why it could not be. */

import { createHash } from 'node:crypto';
import { constants, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { InputFileError } from '../text/decode.ts';
import { readOpenFile } from '../text/read-file.ts';

/** What a file was when it was read. */
export interface FileContent {
  readonly path: string;
  /** Undefined: it could not be read. */
  readonly bytes: Buffer | undefined;
  /** SHA-256, hex; empty when it could not be read. */
  readonly sha256: string;
  /** Why it could not be read, with the path in it; empty when it could. */
  readonly problem: string;
}

/**
 * Reads a file whole. What stands in its place and is none (a directory, a pipe that nobody writes to) is told of, and
 * not waited for; a file that grows while it is read costs no more than `maxBytes`.
 */
export async function readContent(path: string, maxBytes: number): Promise<FileContent> {
  try {
    // Not blocking: opening a named pipe would wait for its writer.
    await using handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    if (!(await handle.stat()).isFile()) throw new InputFileError(`${path} is not a file`);
    const bytes = await readOpenFile(handle, path, maxBytes);
    return { path, bytes, sha256: createHash('sha256').update(bytes).digest('hex'), problem: '' };
  } catch (error) {
    return { path, bytes: undefined, sha256: '', problem: problemOf(path, error) };
  }
}

/** For a file that this process must not read: a text that changes when the file is written, replaced, or given another mode. */
export function stampOf(path: string): string {
  try {
    const { dev, ino, size, ctimeNs } = statSync(path, { bigint: true });
    return `${dev} ${ino} ${size} ${ctimeNs}`;
  } catch (error) {
    return problemOf(path, error);
  }
}

function problemOf(path: string, error: unknown): string {
  if (error instanceof InputFileError) return error.message;
  const { code = '', message } = error as NodeJS.ErrnoException;
  switch (code) {
    case 'ENOENT':
    case 'ENOTDIR':
      return `there is no file ${path}`;
    case 'EACCES':
    case 'EPERM':
      return `${path} cannot be read: this user may not (${code})`;
    case 'ELOOP':
      return `${path} is a circle of symbolic links`;
    default:
      return `${path} cannot be read: ${code === '' ? message : code}`;
  }
}
