/** The way to a file: every directory and link that decides which file a path means. */

import { lstatSync, readlinkSync, type Stats } from 'node:fs';
import { lstat, readlink } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';

/** One name that is looked up on the way to a file, in a directory that is itself no link. */
interface PathStep {
  readonly directory: string;
  readonly name: string;
  /** Of the name itself, links not followed; undefined: it is not there, and the way ends here. */
  readonly stats: Stats | undefined;
}

/**
 * Every name that decides which file a path means: each directory from the root down, each symbolic link, and what the
 * links lead to, in the order in which the kernel looks them up. Whoever can write to one of those directories can put
 * another file in the place of this one, and a change in any of them can make the path mean another file.
 */
export interface PathWay {
  readonly root: Stats;
  readonly steps: readonly PathStep[];
  /** What the path means: absolute, without links. Undefined: nothing is there, or the links form a circle. */
  readonly end: string | undefined;
}

/** As many as Linux follows (path_resolution(7)). */
const MAX_LINKS = 40;

interface Found {
  readonly stats: Stats;
  /** Of a symbolic link. */
  readonly target: string | undefined;
}

/** @throws the system's error for anything but a name that is not there */
export function pathWaySync(path: string): PathWay {
  const walk = walkTo(path);
  let step = walk.next();
  while (step.done !== true) {
    const at = step.value;
    let found: Found | undefined;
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

/** @throws the system's error for anything but a name that is not there */
export async function pathWay(path: string): Promise<PathWay> {
  const walk = walkTo(path);
  let step = walk.next();
  while (step.done !== true) {
    const at = step.value;
    let found: Found | undefined;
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

/** Yields what is to be looked at next, and is told what is there. */
function* walkTo(path: string): Generator<string, PathWay, Found | undefined> {
  const root = yield '/';
  if (root === undefined) throw new Error('there is no root directory');
  const steps: PathStep[] = [];
  const left = namesOf(resolve(path));
  let directory = '/';
  let links = 0;
  for (let name = left.shift(); name !== undefined; name = left.shift()) {
    if (name === '..') {
      // `directory` has no links in it: its parent is where the kernel goes.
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
  // A name below a file is not there either.
  return code === 'ENOENT' || code === 'ENOTDIR';
}
