/** Creates files durably and replaces them atomically. Callers must first check that the file is their own. */

import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import {
  chmod,
  chown,
  type FileHandle,
  link,
  lstat,
  mkdir,
  open,
  readFile,
  realpath,
  rename,
  rm,
  stat,
} from 'node:fs/promises';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { UnfinishedFiles } from './unfinished-files.ts';

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

const GROUP_READ = 0o040;
/** The instance directories of unprivileged brokers, each with its broker's group. */
const brokerGroups = new Map<string, number>();
const sharedPaths = new Set<string>();

interface ReplaceOptions {
  /** The mode of a new file; defaults to 0600. An existing file keeps its mode and owner. */
  readonly mode?: number;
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
  { mode = 0o600, throughLink = true, expected }: ReplaceOptions = {},
): Promise<boolean> {
  const target = throughLink ? await targetOf(file) : file;
  const stats = await lstatIfPresent(target);
  const existing = stats?.isFile() === true ? stats : undefined;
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

/** Creates a directory and its missing parents, with mode 0700, or 0750 if they lead to a path of `shareWithBroker`. */
export async function createPrivateDirectory(directory: string): Promise<void> {
  // Resolve links first, so that no other user can redirect the changes below.
  const { parent, path } = await resolveExistingPart(directory);
  await mkdir(path, { recursive: true, mode: 0o700 });
  const group = await brokerGroupOf(parent);
  if (group === undefined) return;
  const shared = await resolveSharedPaths();
  for (let at = path; at !== parent; at = dirname(at)) {
    if (!shared.some((one) => `${one}/`.startsWith(`${at}/`))) continue;
    await chown(at, 0, group);
    await chmod(at, 0o750);
  }
}

/** Makes `shareWithBroker` take effect in an unprivileged broker's instance directory, for that broker's group. */
export function shareNewFiles(instance: string, group: number): void {
  brokerGroups.set(instance, group);
}

/**
 * Lets an unprivileged broker's group read `path`, if root later creates it in that broker's instance directory. Root
 * owns it. Every other new file stays private, because it may hold a secret of someone else's.
 */
export function shareWithBroker(path: string): void {
  sharedPaths.add(path);
}

/** Returns the nearest existing `parent` of `given`, or `given` itself, and the whole `path`. Neither has links. */
async function resolveExistingPart(given: string): Promise<{ parent: string; path: string }> {
  let nearest = resolve(given);
  while (!existsSync(nearest)) nearest = dirname(nearest);
  const parent = await realpath(nearest);
  return { parent, path: join(parent, relative(nearest, given)) };
}

function resolveSharedPaths(): Promise<string[]> {
  return Promise.all([...sharedPaths].map(async (one) => (await resolveExistingPart(one)).path));
}

/** Returns undefined unless `directory` is in one of `brokerGroups`, and only root's directories lead there. */
async function brokerGroupOf(directory: string): Promise<number | undefined> {
  if (brokerGroups.size === 0 || process.geteuid?.() !== 0) return undefined;
  const groups = new Map<string, number>();
  for (const [instance, group] of brokerGroups) groups.set(await targetOf(instance), group);
  for (let at = await realpath(directory); at !== '/'; at = dirname(at)) {
    if ((await stat(at)).uid !== 0) return undefined;
    if (groups.has(at)) return groups.get(at);
  }
  return undefined;
}

async function setNewMode(handle: FileHandle, file: string, mode: number): Promise<void> {
  const group = await brokerGroupOf(dirname(file));
  if (group === undefined) return await handle.chmod(mode);
  const path = join(await realpath(dirname(file)), basename(file));
  if (!(await resolveSharedPaths()).includes(path)) return await handle.chmod(mode);
  await handle.chown(0, group);
  await handle.chmod(mode | GROUP_READ);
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
