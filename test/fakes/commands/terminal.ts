/** The `lastmile` command inside the test's own process, against a real instance: no process is started for each line. */

import { type CommandSettings, runCommand } from './run-command.ts';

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

/** Returns what the command prints on a terminal. @throws Error with that output if it fails */
export async function onTerminal(argv: readonly string[], settings: CommandSettings = {}): Promise<string> {
  const { code, printed } = await runCommand(argv, { ...settings, isTTY: true });
  if (code !== 0) throw new Error(`lastmile ${argv.join(' ')} ended with ${code}:\n${printed}`);
  return printed;
}
