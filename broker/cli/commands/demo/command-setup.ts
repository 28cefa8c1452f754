/** Tells the demo's user how to get the `lastmile` command in a second terminal. */

import { fileURLToPath } from 'node:url';
import { shellWord } from '../../../base/command-hint.ts';

/**
 * Returns the shell lines that put `lastmile` on PATH. A package or a global installation needs none.
 * @param module this module's URL. Only a clone runs the sources.
 */
export function commandSetup(env: NodeJS.ProcessEnv, module: string = import.meta.url): string[] {
  if (module.endsWith('.ts')) {
    const directory = fileURLToPath(new URL('../../../../deploy/bin', module));
    return [`export PATH=${shellWord(directory)}:"$PATH"`];
  }
  const isRunByNpm = env['npm_command'] !== undefined;
  if (isRunByNpm) return ['export PATH="$PWD/node_modules/.bin:$PATH"'];
  return [];
}
