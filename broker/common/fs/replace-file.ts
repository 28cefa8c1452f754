/**
 * Files that are there whole or not at all. Who writes over a file has looked whether it is its own to write over: a
 * place alone says nothing about that.
 */

import { randomBytes } from 'node:crypto';
import { type FileHandle, lstat, open, readFile, realpath, rename, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';

interface ReplaceOptions {
  /** Of a file that is not there yet; one that is keeps its mode and its owner. Default 0600. */
  readonly mode?: number;
  /** False: a link in the place is replaced itself, where it may be somebody else's trap. Default true: it stays one. */
  readonly throughLink?: boolean;
  /** What the caller read and found to be its own: a file that holds anything else by now is left as it is. */
  readonly expected?: Uint8Array;
}

/**
 * Puts `content` in the place of a file: readers see the old one or the new one, never a part, and the new one is
 * durable once this resolves. A link stays one. A crash leaves the old file, and at most a hidden one beside it.
 *
 * @returns false when the file is not `expected`; nothing was written then
 */
export async function replaceFile(
  file: string,
  content: string | Uint8Array,
  { mode = 0o600, throughLink = true, expected }: ReplaceOptions = {},
): Promise<boolean> {
  const place = throughLink ? await targetOf(file) : file;
  const stats = await lstatIfPresent(place);
  const existing = stats?.isFile() === true ? stats : undefined;
  const temporary = temporaryFor(place);
  try {
    await writeNew(temporary, content, async (handle) => {
      await handle.chmod((existing?.mode ?? mode) & 0o777);
      if (existing !== undefined && process.getuid?.() === 0) await handle.chown(existing.uid, existing.gid);
    });
    // Right before the rename: what others write in between cannot be seen, but hardly fits in between.
    if (expected !== undefined && !(await holds(place, expected))) {
      await rm(temporary);
      return false;
    }
    await rename(temporary, place);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await syncDirectory(dirname(place));
  return true;
}

/**
 * Makes a file that is not there yet, durable once this resolves. A crash may leave a part of it.
 *
 * @returns false when there is something of that name; it is left as it is
 */
export async function createFile(file: string, content: string | Uint8Array, mode = 0o600): Promise<boolean> {
  try {
    await writeNew(file, content, (handle) => handle.chmod(mode));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
  await syncDirectory(dirname(file));
  return true;
}

/** Whether this is the name of what `replaceFile` left half written beside a file that `isOurs` names. */
export function isLeftover(name: string, isOurs: (name: string) => boolean): boolean {
  const [, file] = /^\.(.+)\.[0-9a-f]{12}$/.exec(name) ?? [];
  return file !== undefined && isOurs(file);
}

export async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

export function isFileMissing(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'ENOENT';
}

function temporaryFor(file: string): string {
  return join(dirname(file), `.${basename(file)}.${randomBytes(6).toString('hex')}`);
}

async function writeNew(
  file: string,
  content: string | Uint8Array,
  finish: (handle: FileHandle) => Promise<void>,
): Promise<void> {
  const handle = await open(file, 'wx', 0o600);
  try {
    try {
      await handle.writeFile(content);
      await finish(handle);
      await handle.sync();
    } finally {
      await handle.close();
    }
  } catch (error) {
    // Ours: it was not there before.
    await rm(file, { force: true });
    throw error;
  }
}

async function targetOf(file: string): Promise<string> {
  try {
    return await realpath(file);
  } catch (error) {
    if (isFileMissing(error)) return file;
    throw error;
  }
}

async function lstatIfPresent(file: string) {
  try {
    return await lstat(file);
  } catch (error) {
    if (isFileMissing(error)) return undefined;
    throw error;
  }
}

async function holds(file: string, expected: Uint8Array): Promise<boolean> {
  try {
    return (await readFile(file)).equals(expected);
  } catch (error) {
    if (isFileMissing(error)) return false;
    throw error;
  }
}
