/** Runs the simulator as a child, because virtual time needs a process of its own. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';

const HERE = import.meta.dirname;

/** Returns the report, with the other output in `printed`. `bug` names an entry of planted/catalogue.ts. */
export function simulate(args: readonly string[], bug?: string) {
  const planting = bug === undefined ? [] : ['--import', join(HERE, 'planted/plant.ts')];
  const env = { ...process.env, LASTMILE_PLANTED_BUG: bug };
  return new Promise((resolve, reject) => {
    execFile(
      process.execPath,
      [...planting, join(HERE, 'main.ts'), '--json', ...args],
      { env },
      (_error, out, err) => {
        if (out === '') reject(new Error(err));
        else resolve({ ...JSON.parse(out), printed: err });
      },
    );
  });
}

export function replays(scenarios: readonly string[]): string[] {
  return scenarios.flatMap((scenario) => ['--replay', scenario]);
}
