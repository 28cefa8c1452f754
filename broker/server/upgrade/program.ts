/**
 * Resolves the program that an upgrade runs. Choosing it amounts to code execution, so callers cannot supply a path.
 * An upgrade uses the current target of the service's startup path, which the next restart would run anyway.
 */

import { existsSync, openSync } from 'node:fs';
import { lstat, readdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { findUnsafeAncestor, findWritableByOthers } from '../../common/config/file-checks.ts';

/**
 * Returns the real path of a `broker/main.js`, or throws the reason not to run it. In production, only root and
 * the broker's user may be able to modify the build or the path to it.
 */
export async function checkProgram(path: string, isProduction: boolean): Promise<string> {
  const program = await realpath(path);
  const finding = isProduction
    ? (findUnsafeAncestor(path)?.message ?? (await findChangeableBelow(dirname(dirname(program)), new Set())))
    : undefined;
  if (finding !== undefined) throw new Error(finding);
  return program;
}

/** Keeps a descriptor open until this process exits, because the packages' scripts remove only builds that no process has open. */
export function holdProgram(program: string): void {
  if (existsSync(program)) openSync(program, 'r');
}

async function findChangeableBelow(path: string, seen: Set<string>): Promise<string | undefined> {
  if (seen.has(path)) return undefined;
  seen.add(path);
  const stats = await lstat(path);
  if (stats.isSymbolicLink())
    return (
      findUnsafeAncestor(path)?.message ??
      (existsSync(path) ? findChangeableBelow(await realpath(path), seen) : undefined)
    );
  let finding = findWritableByOthers(path, true, { isDirectory: stats.isDirectory() });
  if (stats.isDirectory())
    for (const name of await readdir(path)) finding ??= await findChangeableBelow(join(path, name), seen);
  return finding;
}
