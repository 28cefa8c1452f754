/** Applies the gate's rules to a release before it is sent for approval. */

import { join, resolve } from 'node:path';
import type { ReleaseFile } from '../input/release-files.ts';
import type { CliContext } from '../shared/context.ts';
import { isUtf8Name, leavesDirectory, placeProblem } from './release-directory.ts';

/**
 * Only warns: a gate that checks single files ignores their names, and a later step may decode a signature or replace a
 * link with a copy. `files` are the part of the list that this job signs. The others may be on another machine.
 */
export async function warnOfGateRefusals(
  context: CliContext,
  files: readonly ReleaseFile[],
  listed: readonly ReleaseFile[],
  encoding = 'binary',
): Promise<void> {
  if (encoding !== 'binary') {
    context.warn?.(`the gate will refuse a signature in ${encoding}: omit --encoding with --proof`);
  }
  const own = new Set(files);
  for (const file of listed) {
    let problem = nameProblem(file.name);
    if (own.has(file)) problem ??= await pathProblem(context, file);
    if (problem === undefined) continue;
    context.warn?.(`the gate will refuse \`${file.name}\` in a whole release: ${problem}`);
  }
}

function nameProblem(name: string): string | undefined {
  if (leavesDirectory(name)) return 'a listed path cannot be absolute or contain `..`';
  if (!isUtf8Name(name)) return 'its name is not UTF-8';
  return undefined;
}

async function pathProblem(context: CliContext, { name, path }: ReleaseFile): Promise<string | undefined> {
  const actual = resolve(context.cwd, path);
  const below = join(name);
  // The gate takes a backslash as part of a name.
  if (!actual.endsWith(`/${below}`)) return `the file is at \`${path}\`, not at its listed path`;
  return await placeProblem(context, actual.slice(0, -below.length), below);
}
