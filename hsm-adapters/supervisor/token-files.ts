/** Diagnoses file permissions that prevent a worker from accessing its token. */

import type { Stats } from 'node:fs';
import { readdir, readFile, realpath, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { shellPath } from '../../broker/base/command-hint.ts';
import type { TokenConfig } from '../adapter.ts';
import type { ChildUser } from '../processes/child-side.ts';
import { findProfile } from '../profiles/profiles.ts';

/**
 * Modules report an unreadable directory as no tokens or a general error, so this checks owners and modes. It ignores
 * ACLs and network file systems, so it can explain a missing token but never proves access.
 */
export type TokenLocation = Pick<TokenConfig, 'module' | 'profile' | 'directory' | 'environment'>;

/** A path that is missing, or that a user cannot access (`closed`). */
export interface FileAccessProblem {
  readonly path: string;
  readonly is: 'closed' | 'missing';
  /** A description without a final period. */
  readonly says: string;
  /** The fix, if it is certain. */
  readonly remedy?: string;
}

interface Store {
  readonly path: string;
  /** Where traversal starts. A worker enters its working directory before it drops privileges. */
  readonly from: string;
  /** Set if the module's configuration names this as the token directory, which therefore contains only tokens. */
  readonly isTokens?: true;
}

/** Returns the token directories and configuration files that the environment and the profile point to. */
export async function tokenPathsOf({
  profile,
  directory,
  environment,
}: TokenLocation): Promise<readonly Store[]> {
  const storeAt = (name: string): Store => ({
    path: resolve(directory, name),
    from: isAbsolute(name) ? '/' : directory,
  });
  const stores: Store[] = [];
  for (const value of Object.values(environment)) {
    const name = await pathIn(value, directory);
    if (name !== undefined) stores.push(storeAt(name));
  }
  const known = findProfile(profile)?.tokenDirectory;
  if (known === undefined) return stores;
  const file = storeAt(environment[known.variable] ?? known.file);
  const named = await settingIn(file.path, known.setting);
  return [...stores, file, ...(named === undefined ? [] : [{ ...storeAt(named), isTokens: true as const }])];
}

export function currentUser(): ChildUser {
  return { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0, groups: process.getgroups?.() ?? [] };
}

/** `user` defaults to this process's user. Pass `write` to check that a token can be created. */
export async function findAccessProblems(
  token: TokenLocation,
  user: ChildUser | undefined,
  purpose: 'read' | 'write' = 'read',
): Promise<readonly FileAccessProblem[]> {
  const ourselves = currentUser();
  const who = user ?? ourselves;
  const found = new Map<string, FileAccessProblem>();
  const add = (accessProblem: FileAccessProblem | undefined): void => {
    // Deduplicate by path, because one inaccessible directory can block many files.
    if (accessProblem !== undefined) found.set(accessProblem.path, accessProblem);
  };
  const { module, directory } = token;
  const ofModule = await accessProblemAt({ path: module, from: '/' }, who, READ);
  add(ofModule?.is === 'missing' ? { ...ofModule, remedy: INSTALL_MODULE_HINT } : ofModule);
  // The worker enters this directory before it drops privileges.
  add(await accessProblemAt({ path: directory, from: '/' }, ourselves, ENTER));
  const stores = await tokenPathsOf(token);
  // The last path is the token directory.
  const last = stores.at(-1);
  if (purpose === 'write' && last !== undefined) add(await accessProblemAt(last, who, READ | WRITE));
  for (const store of stores)
    for await (const accessProblem of obstaclesIn(store, who, STORE_DEPTH))
      add(withChownHint(accessProblem, store, who));
  return [...found.values()];
}

const INSTALL_MODULE_HINT =
  'install the module there (in a container: add it to the image, or mount it), or correct `module`';

/** Suggests chown only for the token directory. Its parent directories may be shared with other users. */
function withChownHint(
  accessProblem: FileAccessProblem,
  { path, isTokens }: Store,
  { uid, gid }: ChildUser,
): FileAccessProblem {
  if (isTokens !== true || accessProblem.is !== 'closed' || !`${accessProblem.path}/`.startsWith(`${path}/`))
    return accessProblem;
  const commands = `\`chown -R ${uid}:${gid} ${shellPath(path)}\` and \`chmod -R u+rwX ${shellPath(path)}\``;
  return { ...accessProblem, remedy: `if no other user has tokens there, run ${commands}` };
}

/** SoftHSM's token directory has one subdirectory per token, which contains the object files. */
const STORE_DEPTH = 2;
const MAX_ENTRIES = 1000;
export const READ = 4;
export const WRITE = 2;
const ENTER = 1;

async function* obstaclesIn(store: Store, who: ChildUser, depth: number): AsyncGenerator<FileAccessProblem> {
  const accessProblem = await accessProblemAt(store, who, READ);
  if (accessProblem !== undefined) {
    yield accessProblem;
    return;
  }
  if (depth === 0) return;
  let names: readonly string[];
  try {
    names = await readdir(store.path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOTDIR') yield obstacleOf(store.path, error);
    return;
  }
  for (const name of names.slice(0, MAX_ENTRIES))
    yield* obstaclesIn({ ...store, path: join(store.path, name) }, who, depth - 1);
}

/** Checks each parent directory and then the path itself, and returns the first that `who` cannot access. */
async function accessProblemAt(
  { path, from }: Store,
  who: ChildUser,
  need: number,
): Promise<FileAccessProblem | undefined> {
  try {
    const stats = await stat(path);
    const [target, start] = [await realpath(path), await realpath(from)];
    // A symlink's target has its own parent directories to check.
    const isWithin = target === start || target.startsWith(join(start, '/'));
    for (const above of [
      ...parentDirectories(path, from),
      ...parentDirectories(target, isWithin ? start : '/'),
    ]) {
      const at = await stat(above);
      if (!hasAccess(who, at, ENTER)) return closed(above, at, who, 'enter');
    }
    const needs = stats.isDirectory() ? need | ENTER : need;
    return hasAccess(who, stats, needs) ? undefined : closed(path, stats, who, verbOf(need));
  } catch (error) {
    return obstacleOf(path, error);
  }
}

function verbOf(need: number): string {
  return (need & WRITE) !== 0 ? 'write to' : need === ENTER ? 'enter' : 'read';
}

function obstacleOf(path: string, error: unknown): FileAccessProblem {
  const { code } = error as NodeJS.ErrnoException;
  if (code === undefined) throw error;
  if (code === 'ENOENT' || code === 'ENOTDIR') return { path, is: 'missing', says: `${path} does not exist` };
  return { path, is: 'closed', says: `cannot access ${path} (${code})` };
}

function closed(path: string, { uid, mode }: Stats, who: ChildUser, verb: string): FileAccessProblem {
  const permissions = (mode & 0o7777).toString(8).padStart(4, '0');
  const says = `user id ${who.uid} may not ${verb} ${path}, which belongs to user id ${uid} and has mode ${permissions}`;
  return { path, is: 'closed', says };
}

export function hasAccess({ uid, gid, groups }: ChildUser, stats: Stats, need: number): boolean {
  if (uid === 0) return true;
  const shift = stats.uid === uid ? 6 : stats.gid === gid || groups.includes(stats.gid) ? 3 : 0;
  return ((stats.mode >> shift) & need) === need;
}

function parentDirectories(path: string, from: string): string[] {
  const above = dirname(path);
  return path === from || above === path ? [] : [...parentDirectories(above, from), above];
}

/** Accepts `/srv/x`, `unix:path=/srv/x`, `configDir='sql:/srv/x'`, or a relative path that exists in `directory`. */
async function pathIn(value: string, directory: string): Promise<string | undefined> {
  const absolute = /(?:^|[=:'"])(\/[^'",;]+)/.exec(value)?.[1];
  if (absolute !== undefined) return absolute;
  return value !== '' && !(await isMissing(resolve(directory, value))) ? value : undefined;
}

/** A path that cannot be inspected is assumed to exist. */
async function isMissing(path: string): Promise<boolean> {
  try {
    await stat(path);
    return false;
  } catch (error) {
    return obstacleOf(path, error).is === 'missing';
  }
}

async function settingIn(file: string, named: RegExp): Promise<string | undefined> {
  try {
    return named.exec(await readFile(file, 'utf8'))?.[1];
  } catch (error) {
    // The file's own access check reports this error.
    if (typeof (error as NodeJS.ErrnoException).code === 'string') return undefined;
    throw error;
  }
}
