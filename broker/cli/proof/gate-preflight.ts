/** Applies the gate's rules for names to a checksum list before it is sent for approval. */

import { join, resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { ReleaseFile } from '../input/release-files.ts';
import type { CliContext } from '../shared/context.ts';
import { isUtf8Name, leavesDirectory, placeProblem } from './release-directory.ts';

/**
 * `files` are the part of the list that this job signs. The others may be on another machine.
 * @throws CliError with exit code 2 if no directory could pass as this release
 */
export async function checkListForGate(
  context: CliContext,
  files: readonly ReleaseFile[],
  listed: readonly ReleaseFile[],
): Promise<void> {
  for (const { name } of listed) {
    if (leavesDirectory(name)) throw refused(name, 'a listed path cannot be absolute or contain `..`');
    if (!isUtf8Name(name)) throw refused(name, 'its name is not UTF-8');
  }
  for (const { name, path } of files) {
    const actual = resolve(context.cwd, path);
    const below = join(name);
    // The gate takes a backslash as part of a name.
    if (!actual.endsWith(`/${below}`)) {
      throw refused(name, `the file is at \`${path}\`, not at its listed path`);
    }
    const problem = await placeProblem(context, actual.slice(0, -below.length), below);
    if (problem === undefined) continue;
    // Only a warning, because an upload usually replaces a link with a copy.
    context.warn?.(`the gate will refuse \`${name}\` in a whole release, unless it gets a copy: ${problem}`);
  }
}

function refused(name: string, problem: string): CliError {
  return new CliError(EXIT.usage, `the gate would refuse \`${name}\` in a whole release: ${problem}`, {
    advice:
      "name the files relative to the release's directory, as in dist/app.tar; nobody was asked to vote",
  });
}
