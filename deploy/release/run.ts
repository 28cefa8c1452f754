/** Runs the programs that build a release. */

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { ReleaseError } from './release-error.ts';

/** Environment variables that would change a tool's output without appearing in the provenance. */
const TOOL_SETTINGS =
  /^(CC|CXX|LINK|(C|CXX|CPP|LD)FLAGS|GYP_\w+|TAR_OPTIONS|GZIP|POSIXLY_CORRECT|DPKG_\w+|CPATH|C(PLUS)?_INCLUDE_PATH|LIBRARY_PATH|LD_RUN_PATH)$/;

/** Removes those variables from this process, and so from every program that it starts. */
export function clearToolSettings(): void {
  for (const name of Object.keys(process.env)) if (TOOL_SETTINGS.test(name)) delete process.env[name];
}

/**
 * @param sources where to get each program, by its name
 * @throws ReleaseError that names every missing program
 */
export function requireTools(sources: Readonly<Record<string, string>>): void {
  const missing = Object.entries(sources).filter(
    ([tool]) => spawnSync('/bin/sh', ['-c', 'command -v "$0"', tool]).status !== 0,
  );
  if (missing.length === 0) return;
  const lines = missing.map(([tool, source]) => `\n  ${tool}: ${source}`);
  throw new ReleaseError('TOOL_MISSING', `these programs are not on the PATH:${lines.join('')}`);
}

/** Returns the program's standard output. @throws ReleaseError with its output if it fails */
export async function run(
  command: string,
  args: readonly string[],
  { cwd, env }: { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv } = {},
): Promise<string> {
  const child = spawn(command, args, {
    cwd,
    env: { ...process.env, LC_ALL: 'C', ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const failure = (why: string): ReleaseError =>
    new ReleaseError('BUILD_FAILED', `\`${[command, ...args].join(' ')}\` failed:\n${why.trimEnd()}`);
  const [stdout, stderr, [status]] = await Promise.all([
    child.stdout.setEncoding('utf8').toArray(),
    child.stderr.setEncoding('utf8').toArray(),
    once(child, 'close').catch((error: Error) => Promise.reject(failure(error.message))),
  ]);
  if (status !== 0) throw failure([...stdout, ...stderr].join(''));
  return stdout.join('');
}

/** Like `Promise.all`, but waits for every step before it fails, so that none writes into a deleted directory. */
export async function together<T extends readonly unknown[] | []>(
  steps: T,
): Promise<{ -readonly [K in keyof T]: Awaited<T[K]> }> {
  await Promise.allSettled(steps);
  return await Promise.all(steps);
}
