/** Reads a file together with its hash, and returns read errors as values. */

import { createHash } from 'node:crypto';
import { constants, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { lastmile } from '../../base/command-hint.ts';
import { InputFileError } from '../../base/decode.ts';
import { readOpenFile } from '../text/read-file.ts';

export interface FileContent {
  readonly path: string;
  readonly bytes: Buffer | undefined;
  /** SHA-256 in hex. Empty if the read failed. */
  readonly sha256: string;
  /** The error message, which names the path. Empty on success. */
  readonly problem: string;
}

/** Reads at most `maxBytes`, even if the file grows. A directory or a named pipe is a problem and never blocks. */
export async function readContent(path: string, maxBytes: number): Promise<FileContent> {
  try {
    // Without O_NONBLOCK, opening a named pipe would wait for a writer.
    await using handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    if (!(await handle.stat()).isFile()) throw new InputFileError(`${path} is not a file`);
    const bytes = await readOpenFile(handle, path, maxBytes);
    return { path, bytes, sha256: createHash('sha256').update(bytes).digest('hex'), problem: '' };
  } catch (error) {
    return { path, bytes: undefined, sha256: '', problem: problemOf(path, error) };
  }
}

/** Changes when the file is written, replaced or changes mode. For watching files that must not be read. */
export function fileChangeStamp(path: string): string {
  try {
    const { dev, ino, size, ctimeNs } = statSync(path, { bigint: true });
    return `${dev} ${ino} ${size} ${ctimeNs}`;
  } catch (error) {
    return problemOf(path, error);
  }
}

/** @param configFile the configuration that names `path` */
export function deniedMessage(path: string, configFile?: string, uid = process.getuid?.()): string {
  const share = configFile === undefined ? lastmile`config share` : lastmile`config share ${configFile}`;
  return `user id ${uid} cannot read ${path}: run ${share} as root, or give that user access to the file and its directories`;
}

/** Describes an error from examining or reading `path`. */
export function problemOf(path: string, error: unknown, configFile?: string): string {
  if (error instanceof InputFileError) return error.message;
  const { code = '', message } = error as NodeJS.ErrnoException;
  switch (code) {
    case 'ENOENT':
    case 'ENOTDIR':
      return `there is no file ${path}`;
    case 'EACCES':
    case 'EPERM':
      return deniedMessage(path, configFile);
    case 'ELOOP':
      return `${path} is a loop of symbolic links`;
    default:
      return `${path} cannot be read: ${code === '' ? message : code}`;
  }
}
