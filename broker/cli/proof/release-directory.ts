/** Finds the files of a release on disk. It refuses links, whose targets are not deployed with the directory. */

import { lstat, readdir } from 'node:fs/promises';
import { join, relative, resolve } from 'node:path';
import { isUtf8Name, leavesDirectory } from '../../evidence/proof/listed-names.ts';
import type { FoundRelease } from '../../evidence/proof/whole-release.ts';
import { cannotRead } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { realPathOf } from './gate-files.ts';

const IRREGULAR = 'it is a symbolic link or a special file';

/** Takes the named files, or else everything below the directory. @throws CliError if one is unreadable */
export async function findRelease(
  context: CliContext,
  directory: string,
  named: readonly string[],
): Promise<FoundRelease> {
  const found: FoundRelease = { files: [], refused: [] };
  if (named.length === 0) await walk(context, directory, found);
  for (const name of named) {
    const path = relative(resolve(context.cwd, directory), resolve(context.cwd, name));
    const problem = await placeProblem(context, directory, path);
    if (problem === undefined) found.files.push(join(directory, path));
    else found.refused.push({ name, problem });
  }
  found.files.sort();
  return found;
}

async function walk(context: CliContext, directory: string, found: FoundRelease): Promise<void> {
  const entries = await readdir(resolve(context.cwd, directory), { withFileTypes: true }).catch(
    (cause: unknown) => {
      throw cannotRead(directory, cause);
    },
  );
  for (const entry of entries) {
    const name = join(directory, entry.name);
    if (!isUtf8Name(entry.name)) found.refused.push({ name, problem: 'its name is not UTF-8' });
    else if (entry.isDirectory()) await walk(context, name, found);
    else if (entry.isFile()) found.files.push(name);
    else found.refused.push({ name, problem: IRREGULAR });
  }
}

/** Returns why the file at `path` below `directory` cannot be part of a release, if it cannot. */
export async function placeProblem(
  context: CliContext,
  directory: string,
  path: string,
): Promise<string | undefined> {
  if (leavesDirectory(path)) return `it is not below \`${directory}\``;
  const direct = join(await realPathOf(context, directory), path);
  if ((await realPathOf(context, direct)) !== direct) return 'its path has a symbolic link';
  const status = await lstat(direct);
  if (status.isDirectory()) throw cannotRead(join(directory, path), { code: 'EISDIR' });
  return status.isFile() ? undefined : IRREGULAR;
}
