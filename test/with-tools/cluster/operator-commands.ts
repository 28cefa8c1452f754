/** Types an operator's commands at a broker, with the CLI of this build or of an earlier release. */

import { expect } from 'vitest';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { type Ended, typeIn } from '../../fakes/commands/terminal.ts';
import type { At } from '../../fakes/instance/instance-clients.ts';
import type { OldRelease } from './old-release.ts';

export function newCli({ directory }: At, line: string): Promise<Ended> {
  return typeIn(directory, [...words(line), '--instance', directory]);
}

export function cliOf({ program }: OldRelease): typeof newCli {
  return ({ directory }, line) => {
    const args = [...words(line), '--instance', directory, '--timeout', '60'];
    return runCommand(args, { program, cwd: directory });
  };
}

export async function succeeds(at: At, line: string, cli = newCli): Promise<string> {
  const { code, out, err } = await cli(at, line);
  expect(code, `${line}: ${out}${err}`).toBe(0);
  return out;
}

export async function refuses(at: At, line: string): Promise<string> {
  const { code, out, err } = await newCli(at, line);
  expect(code, `${line}: ${out}`).not.toBe(0);
  return err;
}
