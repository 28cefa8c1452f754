/** Creates files durably and replaces them atomically. Callers must first check that the file is their own. */

import { randomBytes } from 'node:crypto';
import type { Stats } from 'node:fs';
import { type FileHandle, link, lstat, mkdir, open, readFile, realpath, rename, rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { shareIfNeeded } from './broker-files.ts';
import { UnfinishedFiles } from './unfinished-files.ts';

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

interface ReplaceOptions {
  /** The mode of a new file; defaults to 0600. An existing file keeps its mode and owner. */
  readonly mode?: number;
  /** Gives a new file this mode and owner instead, as if it replaced that file. */
  readonly like?: Stats;
  /** Defaults to true. Use false to replace a symbolic link itself, where another user could plant one. */
  readonly throughLink?: boolean;
  /** The content that the caller read earlier. The file is not replaced if it has changed since. */
  readonly expected?: Uint8Array;
}

/**
 * Replaces a file atomically and durably. A crash leaves the old file and at most a hidden temporary file. Returns
 * false, without writing, if the content differs from `expected`.
 */
export async function replaceFile(
  file: string,
  content: string | Uint8Array,
  { mode = 0o600, like, throughLink = true, expected }: ReplaceOptions = {},
): Promise<boolean> {
  const target = throughLink ? await targetOf(file) : file;
  const stats = await lstatIfPresent(target);
  const existing = stats?.isFile() === true ? stats : like;
  const temporary = temporaryFor(target);
  using unfinished = new UnfinishedFiles();
  unfinished.add(temporary);
  try {
    await writeNew(temporary, content, async (handle) => {
      if (existing === undefined) return await setNewMode(handle, target, mode & 0o777);
      await handle.chmod(existing.mode & 0o777);
      if (process.getuid?.() === 0) await handle.chown(existing.uid, existing.gid);
    });
    // Compare just before the rename. A concurrent write between the two goes undetected, but the window is small.
    if (expected !== undefined && !(await hasContent(target, expected))) {
      await rm(temporary);
      return false;
    }
    await rename(temporary, target);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await syncDirectory(dirname(target));
  return true;
}

/** Creates a file durably, or returns false if the name exists. A crash may leave it incomplete. */
export async function createFile(file: string, content: string | Uint8Array, mode = 0o600): Promise<boolean> {
  try {
    await writeNew(file, content, (handle) => setNewMode(handle, file, mode));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
  await syncDirectory(dirname(file));
  return true;
}

/** Like `createFile`, but a crash leaves no incomplete file, provided that the file system has hard links. */
export async function createFileAtomically(file: string, content: string): Promise<boolean> {
  const temporary = temporaryFor(file);
  using unfinished = new UnfinishedFiles();
  unfinished.add(temporary);
  await writeNew(temporary, content, (handle) => setNewMode(handle, file, 0o600));
  try {
    await link(temporary, file);
  } catch {
    return await createFile(file, content);
  } finally {
    await rm(temporary);
  }
  await syncDirectory(dirname(file));
  return true;
}

/** Creates a directory and its missing parents, with mode 0700. */
export async function createPrivateDirectory(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
}

async function setNewMode(handle: FileHandle, file: string, mode: number): Promise<void> {
  await handle.chmod(mode);
  await shareIfNeeded(handle, file);
}

/** Returns true if `name` is a temporary file that `replaceFile` left for a file whose name satisfies `isOurs`. */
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
  using unfinished = new UnfinishedFiles();
  const handle = await unfinished.create(file, () => open(file, 'wx', 0o600));
  try {
    try {
      await handle.writeFile(content);
      await finish(handle);
      await handle.sync();
    } finally {
      await handle.close();
    }
  } catch (error) {
    // Safe to remove, because this call created it.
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

async function hasContent(file: string, expected: Uint8Array): Promise<boolean> {
  try {
    return (await readFile(file)).equals(expected);
  } catch (error) {
    if (isFileMissing(error)) return false;
    throw error;
  }
}
