/** Opens the files that `audit find` is given. */

import { type FileHandle, open, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { bytesAt } from '../../../evidence/find/file-bytes.ts';
import { MIB } from '../../../evidence/find/signed-files/reader.ts';
import { type SignedFile, signedFileIn } from '../../../evidence/find/signed-files/signed-file.ts';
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

/** @param file a regular file */
export function signedFileAt(context: CliContext, file: string): Promise<SignedFile | undefined> {
  return withFile(context, file, async (handle) => signedFileIn(await bytesAt(handle)));
}
