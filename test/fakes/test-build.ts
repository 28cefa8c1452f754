/** Lets integration tests use the CLI and the agent of the run's build (run-cache.ts), which load faster than the sources. */

import { globSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { runCli } from '../../broker/cli/program.ts';

let cache: string | undefined;

/** Selects the build for the current test file. Call it before the file loads. */
export function useBuild(runCache: string | undefined): void {
  cache = runCache;
}

/** Returns the folder with the bundled `lastmile-agent`, if this test file uses the build. */
export function builtAgentFolder(): string | undefined {
  return cache === undefined ? undefined : join(cache, 'agent/bin');
}

/** Loads the bundled CLI, if this test file uses the build. It shares no module with the test, so spies do not reach it. */
export function builtCli(): typeof runCli | undefined {
  if (cache === undefined) return undefined;
  const [chunk, ...others] = globSync(join(cache, 'build/broker/bundle/program-*.js'));
  if (chunk === undefined || others.length > 0)
    throw new Error('the build must have exactly one chunk named after broker/cli/program.ts');
  // `require` bypasses vitest's transforms.
  return createRequire(import.meta.url)(chunk).runCli;
}
