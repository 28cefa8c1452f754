/** Decides which parts of the run's build (run-cache.ts) a test file uses. They load faster than the sources. */

import { existsSync, globSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { runCli } from '../../../broker/cli/program.ts';

const BUILT_CLI = /^(integration|fault|with-tools)\//;
const BUILT_AGENT = /^integration\//;
/** Leaves out the tests of start-up, crashes, upgrades and the sandbox. */
const QUICK = /^integration\/(?!(isolation|start|upgrade)\/)/;

/** What a child process would inherit from this one. */
const inheritance = (): string => JSON.stringify([process.env, process.cwd(), process.umask()]);

let current: { readonly cache: string; readonly file: string; readonly inheritance: string } | undefined;
let loadedCli: typeof runCli | undefined;

/** Selects the build for the test file with this path below test/. Call it before the file loads. */
export function useBuild(cache: string | undefined, file: string): void {
  if (cache !== undefined) current = { cache, file, inheritance: inheritance() };
}

/** Makes this test file run in-process commands from the sources, which its spies and mocks reach. */
export function useSources(): void {
  current = undefined;
}

function cacheFor(files: RegExp): string | undefined {
  if (current === undefined) return undefined;
  return files.test(current.file) ? current.cache : undefined;
}

/** Returns true if this test file's brokers may skip their memory tuning. */
export function startsQuickly(): boolean {
  return cacheFor(QUICK) !== undefined;
}

/** Returns the directory of the warm pool, unless this test's brokers need cold processes. */
export function warmPool(): string | undefined {
  if (current?.inheritance !== inheritance()) return undefined;
  // A warm process looks for leaks there.
  if (!existsSync(`/proc/self/task/${process.pid}/children`)) return undefined;
  return cacheFor(QUICK);
}

/** Returns the folder with the bundled `lastmile-agent`, if this test file uses it. */
export function builtAgentFolder(): string | undefined {
  const cache = cacheFor(BUILT_AGENT);
  return cache === undefined ? undefined : join(cache, 'agent/bin');
}

/** Returns the bundled CLI, if this test file uses it. It shares no module with the test, so spies do not reach it. */
export function builtCli(): typeof runCli | undefined {
  const cache = cacheFor(BUILT_CLI);
  if (cache === undefined) return undefined;
  loadedCli ??= loadCli(cache);
  return loadedCli;
}

function loadCli(cache: string): typeof runCli {
  // `require` bypasses vitest's transforms.
  const require = createRequire(import.meta.url);
  const chunks = globSync(join(cache, 'build/broker/bundle/program-*.js')).map((chunk) => require(chunk));
  const program = chunks.find((chunk) => 'runCli' in chunk);
  if (program === undefined) throw new Error('the build has no chunk that exports `runCli`');
  return program.runCli;
}
