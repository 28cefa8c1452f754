/** Resolves a path step by step, and lists every directory and symbolic link involved. */

import { lstatSync, readlinkSync, type Stats } from 'node:fs';
import { lstat, readlink } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';

/** The lookup of one name. `directory` contains no symbolic links. */
interface PathStep {
  readonly directory: string;
  readonly name: string;
  /** The result of lstat. Undefined if the name does not exist, which ends the resolution. */
  readonly stats: Stats | undefined;
}

/**
 * Every directory and link lookup that resolves a path, in the kernel's order. Write access to any of these directories
 * allows replacing the file or redirecting the path.
 */
export interface PathResolution {
  readonly root: Stats;
  readonly steps: readonly PathStep[];
  /** The resolved absolute path. Undefined if it does not exist or the links form a loop. */
  readonly end: string | undefined;
}

/** The limit on Linux (path_resolution(7)). */
const MAX_LINKS = 40;

interface DirectoryEntry {
  readonly stats: Stats;
  readonly target: string | undefined;
}

/** @throws any system error other than a missing name */
export function resolvePathStepsSync(path: string): PathResolution {
  const walk = walkTo(path);
  let step = walk.next();
  while (step.done !== true) {
    const at = step.value;
    let found: DirectoryEntry | undefined;
    try {
      const stats = lstatSync(at);
      found = { stats, target: stats.isSymbolicLink() ? readlinkSync(at) : undefined };
    } catch (error) {
      if (!isAbsence(error)) throw error;
    }
    step = walk.next(found);
  }
  return step.value;
}

/** @throws any system error other than a missing name */
export async function resolvePathSteps(path: string): Promise<PathResolution> {
  const walk = walkTo(path);
  let step = walk.next();
  while (step.done !== true) {
    const at = step.value;
    let found: DirectoryEntry | undefined;
    try {
      const stats = await lstat(at);
      found = { stats, target: stats.isSymbolicLink() ? await readlink(at) : undefined };
    } catch (error) {
      if (!isAbsence(error)) throw error;
    }
    step = walk.next(found);
  }
  return step.value;
}

/** Yields each path to examine and receives the result, so that the sync and async versions share the algorithm. */
function* walkTo(path: string): Generator<string, PathResolution, DirectoryEntry | undefined> {
  const root = yield '/';
  if (root === undefined) throw new Error('there is no root directory');
  const steps: PathStep[] = [];
  const left = namesOf(resolve(path));
  let directory = '/';
  let links = 0;
  for (let name = left.shift(); name !== undefined; name = left.shift()) {
    if (name === '..') {
      // `directory` contains no links, so its lexical parent is its real parent.
      directory = dirname(directory);
      continue;
    }
    const here = join(directory, name);
    const found = yield here;
    steps.push({ directory, name, stats: found?.stats });
    if (found === undefined) return { root: root.stats, steps, end: undefined };
    if (found.target === undefined) {
      directory = here;
      continue;
    }
    links += 1;
    if (links > MAX_LINKS) return { root: root.stats, steps, end: undefined };
    if (found.target.startsWith('/')) directory = '/';
    left.unshift(...namesOf(found.target));
  }
  return { root: root.stats, steps, end: directory };
}

function namesOf(path: string): string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.');
}

function isAbsence(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  // ENOTDIR means that a parent is a regular file, so the name does not exist either.
  return code === 'ENOENT' || code === 'ENOTDIR';
}
