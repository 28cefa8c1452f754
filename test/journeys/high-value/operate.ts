/** Runs the operator's routine commands in the test's process, because each launch of the CLI costs a second. */

import { typeIn } from '../../fakes/commands/terminal.ts';
import type { Site } from '../harness/site.ts';

/** Like `site.as('operator')`, but without a shell. Guides, backups, restores and upgrades use the packaged command. */
export function operate(site: Site): ReturnType<Site['as']> {
  const attempt = (words: string) => typeIn(site.directory, `${words} --as operator`.split(' '));
  const run = async (words: string) => {
    const { code, out, err } = await attempt(words);
    if (code !== 0) throw new Error(`lastmile ${words}\nexited with ${code}:\n${out}${err}`);
    return out;
  };
  return { attempt, run, json: async (words) => JSON.parse(await run(`${words} --json`)) };
}
