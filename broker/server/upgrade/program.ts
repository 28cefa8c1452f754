/**
 * Which program an upgrade runs. That is code execution as the broker's user, so no caller names it: it is what the path that the
 * service was started by leads to now, which the next restart would run anyway.
 */

import { existsSync } from 'node:fs';
import { lstat, readdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { findChangeable, findUnsafeWay } from '../../common/config/file-checks.ts';

/**
 * @param path of a `broker/main.js`, perhaps through links
 * @param isProduction then nobody but root and the broker's user may be able to change the build, or the way to it
 * @returns its real path
 * @throws Error that says why it is not to be run
 */
export async function checkProgram(path: string, isProduction: boolean): Promise<string> {
  const program = await realpath(path);
  const finding = isProduction
    ? (findUnsafeWay(path)?.message ?? (await findChangeableBelow(dirname(dirname(program)), new Set())))
    : undefined;
  if (finding !== undefined) throw new Error(finding);
  return program;
}

async function findChangeableBelow(path: string, seen: Set<string>): Promise<string | undefined> {
  if (seen.has(path)) return undefined;
  seen.add(path);
  const stats = await lstat(path);
  if (stats.isSymbolicLink())
    return (
      findUnsafeWay(path)?.message ??
      (existsSync(path) ? findChangeableBelow(await realpath(path), seen) : undefined)
    );
  let finding = findChangeable(path, true, { isDirectory: stats.isDirectory() });
  if (stats.isDirectory())
    for (const name of await readdir(path)) finding ??= await findChangeableBelow(join(path, name), seen);
  return finding;
}
