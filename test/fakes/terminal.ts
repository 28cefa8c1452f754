/** The `lastmile` command inside the test's own process, against a real instance: no process is started for each line. */

import { runCommand } from './run-command.ts';

export interface Ended {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

/** Adds a long `--timeout` for busy machines. Retries without it for offline commands, which reject the flag. */
export async function typeIn(
  cwd: string,
  argv: readonly string[],
  stdin = '',
  env: NodeJS.ProcessEnv = {},
): Promise<Ended> {
  const settings = { cwd, stdin, env: { PATH: process.env['PATH'], ...env }, encoding: 'latin1' } as const;
  const first = await runCommand([...argv, '--timeout', '60'], settings);
  const isOffline = first.code === 2 && first.err.includes('--timeout');
  const { code, out, err } = isOffline ? await runCommand(argv, settings) : first;
  return { code, out, err };
}
