/** Finds the files that a token lives in, and what keeps its worker's user from them. */

import type { Stats } from 'node:fs';
import { readdir, readFile, realpath, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import type { TokenConfig } from '../adapter.ts';
import type { ChildUser } from '../processes/child-side.ts';
import { findProfile } from '../profiles/profiles.ts';

/**
 * The files that a token lives in, and what keeps a worker's user from them.
 *
 * Modules do not tell: a directory that they may not read has no tokens for them, or is a general error. So owner and mode
 * are looked at from outside, by whoever starts the worker. They show nothing of access lists and remote file systems, and
 * so this explains a token that is not there; it never says that one is.
 */
export type TokenPlace = Pick<TokenConfig, 'module' | 'profile' | 'directory' | 'environment'>;

/** What a user is kept from, and in what way. */
export interface Obstacle {
  readonly path: string;
  readonly is: 'closed' | 'missing';
  /** A sentence without its full stop. */
  readonly says: string;
  /** What an operator does about it, where that is certain. */
  readonly remedy?: string;
}

interface Store {
  readonly path: string;
  /**
   * Where the way to it begins: a worker is put into its directory while it may still go anywhere, and finds what has a
   * relative name from there, whatever is above.
   */
  readonly from: string;
  /** The module's own configuration says that tokens are here, and so nothing else is. */
  readonly isTokens?: true;
}

/** Directories and files that the tokens are in, or that say where: as far as variables and profile tell. */
export async function storesOf({ profile, directory, environment }: TokenPlace): Promise<readonly Store[]> {
  const storeAt = (name: string): Store => ({
    path: resolve(directory, name),
    from: isAbsolute(name) ? '/' : directory,
  });
  const stores: Store[] = [];
  for (const value of Object.values(environment)) {
    const name = await nameIn(value, directory);
    if (name !== undefined) stores.push(storeAt(name));
  }
  const known = findProfile(profile)?.tokenDirectory;
  if (known === undefined) return stores;
  const file = storeAt(environment[known.variable] ?? known.file);
  const named = await settingIn(file.path, known.setting);
  return [...stores, file, ...(named === undefined ? [] : [{ ...storeAt(named), isTokens: true as const }])];
}

/**
 * What keeps `user` from the module, from where it runs, and from the token's files. Undefined: the user of this process.
 * `write`: it is to make a token there.
 */
export async function obstaclesTo(
  token: TokenPlace,
  user: ChildUser | undefined,
  purpose: 'read' | 'write' = 'read',
): Promise<readonly Obstacle[]> {
  const ourselves = {
    uid: process.getuid?.() ?? 0,
    gid: process.getgid?.() ?? 0,
    groups: process.getgroups?.() ?? [],
  };
  const who = user ?? ourselves;
  const found = new Map<string, Obstacle>();
  const add = (obstacle: Obstacle | undefined): void => {
    // One closed directory is on the way to many files.
    if (obstacle !== undefined) found.set(obstacle.path, obstacle);
  };
  const { module, directory } = token;
  const ofModule = await obstacleAt({ path: module, from: '/' }, who, READ);
  add(ofModule?.is === 'missing' ? { ...ofModule, remedy: BRING_MODULE } : ofModule);
  // Entered before the worker becomes its user.
  add(await obstacleAt({ path: directory, from: '/' }, ourselves, ENTER));
  const stores = await storesOf(token);
  // Of all that leads there, the last is where tokens are.
  const last = stores.at(-1);
  if (purpose === 'write' && last !== undefined) add(await obstacleAt(last, who, READ | WRITE));
  for (const store of stores)
    for await (const obstacle of obstaclesIn(store, who, STORE_DEPTH)) add(withOwner(obstacle, store, who));
  return [...found.values()];
}

const BRING_MODULE =
  'install the module there (in a container: add it to the image, or mount it), or correct `module`';

/** Only a directory of tokens is given away: whatever lies above it is others' too. */
function withOwner(obstacle: Obstacle, { path, isTokens }: Store, { uid, gid }: ChildUser): Obstacle {
  if (isTokens !== true || obstacle.is !== 'closed' || !`${obstacle.path}/`.startsWith(`${path}/`))
    return obstacle;
  const commands = `\`chown -R ${uid}:${gid} ${path}\` and \`chmod -R u+rwX ${path}\``;
  return { ...obstacle, remedy: `if no other user has tokens there, run ${commands}` };
}

/** SoftHSM: a directory of tokens, each a directory of objects. */
const STORE_DEPTH = 2;
const MAX_ENTRIES = 1000;
const READ = 4;
const WRITE = 2;
const ENTER = 1;

async function* obstaclesIn(store: Store, who: ChildUser, depth: number): AsyncGenerator<Obstacle> {
  const obstacle = await obstacleAt(store, who, READ);
  if (obstacle !== undefined) {
    yield obstacle;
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

/** The first directory on the way that `who` may not enter, or the place itself. */
async function obstacleAt(
  { path, from }: Store,
  who: ChildUser,
  need: number,
): Promise<Obstacle | undefined> {
  try {
    const stats = await stat(path);
    const [target, start] = [await realpath(path), await realpath(from)];
    // What links lead to has a way of its own.
    const isWithin = target === start || target.startsWith(join(start, '/'));
    for (const above of [...waysTo(path, from), ...waysTo(target, isWithin ? start : '/')]) {
      const at = await stat(above);
      if (!may(who, at, ENTER)) return closed(above, at, who, 'enter');
    }
    const needs = stats.isDirectory() ? need | ENTER : need;
    return may(who, stats, needs) ? undefined : closed(path, stats, who, verbOf(need));
  } catch (error) {
    return obstacleOf(path, error);
  }
}

function verbOf(need: number): string {
  return (need & WRITE) !== 0 ? 'write to' : need === ENTER ? 'enter' : 'read';
}

function obstacleOf(path: string, error: unknown): Obstacle {
  const { code } = error as NodeJS.ErrnoException;
  if (code === undefined) throw error;
  if (code === 'ENOENT' || code === 'ENOTDIR') return { path, is: 'missing', says: `there is no ${path}` };
  return { path, is: 'closed', says: `${path} cannot be looked at (${code})` };
}

function closed(path: string, { uid, mode }: Stats, who: ChildUser, verb: string): Obstacle {
  const permissions = (mode & 0o7777).toString(8).padStart(4, '0');
  const says = `user id ${who.uid} may not ${verb} ${path}, which belongs to user id ${uid} and has mode ${permissions}`;
  return { path, is: 'closed', says };
}

function may({ uid, gid, groups }: ChildUser, stats: Stats, need: number): boolean {
  if (uid === 0) return true;
  const shift = stats.uid === uid ? 6 : stats.gid === gid || groups.includes(stats.gid) ? 3 : 0;
  return ((stats.mode >> shift) & need) === need;
}

/** Directories above a path, beginning with `from`. */
function waysTo(path: string, from: string): string[] {
  const above = dirname(path);
  return path === from || above === path ? [] : [...waysTo(above, from), above];
}

/** `/srv/x`, `unix:path=/srv/x`, `configDir='sql:/srv/x'`; or a name that is there where the module runs. */
async function nameIn(value: string, directory: string): Promise<string | undefined> {
  const absolute = /(?:^|[=:'"])(\/[^'",;]+)/.exec(value)?.[1];
  if (absolute !== undefined) return absolute;
  return value !== '' && !(await isMissing(resolve(directory, value))) ? value : undefined;
}

/** What cannot be looked at is there, as far as anybody knows. */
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
    // Told as an obstacle of the file itself.
    if (typeof (error as NodeJS.ErrnoException).code === 'string') return undefined;
    throw error;
  }
}
