/** Applies the gate's rules to a release before it is sent for approval. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { listedNameProblem } from '../../evidence/proof/listed-names.ts';
import type { ReleaseFile } from '../input/release-files.ts';
import type { CliContext } from '../shared/context.ts';
import { placeProblem } from './release-directory.ts';

/**
 * Only warns: a gate that checks single files ignores their names, and a later step may decode a signature or replace a
 * link with a copy. `files` are the part of the list that this job signs. The others may be on another machine.
 */
export async function warnOfGateRefusals(
  context: CliContext,
  files: readonly ReleaseFile[],
  listed: readonly ReleaseFile[],
): Promise<void> {
  const own = new Set(files);
  const namesByProblem = new Map<string, string[]>();
  for (const file of listed) {
    const problem = await problemOf(context, file, own.has(file));
    if (problem !== undefined) namesByProblem.getOrInsert(problem, []).push(file.name);
  }
  for (const [problem, [first, ...others]] of namesByProblem) {
    const more = others.length === 0 ? '' : ` and ${others.length} more`;
    context.warn?.(`the gate will refuse \`${first}\`${more} in a whole release (--release): ${problem}`);
  }
}

async function problemOf(
  context: CliContext,
  { name, path }: ReleaseFile,
  isOwn: boolean,
): Promise<string | undefined> {
  const actual = resolve(context.cwd, path);
  const below = join(name);
  const isPresent = actual.endsWith(`/${below}`) && existsSync(actual);
  const problem = listedNameProblem(name, isPresent);
  if (problem !== undefined) return problem;
  if (!isOwn) return undefined;
  if (!isPresent) return `the file is at \`${path}\`, not at its listed path`;
  return await placeProblem(context, actual.slice(0, -below.length), below);
}
