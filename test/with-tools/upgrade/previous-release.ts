/** Builds release 0.6.0, moves brokers between it and this build, and types commands at them. */

import { rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { MAIN, runCommand } from '../../fakes/commands/run-command.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { type Ended, typeIn } from '../../fakes/commands/terminal.ts';
import type { At } from '../../fakes/instance/instance-clients.ts';
import { OldRelease } from '../cluster/old-release.ts';

export const BACK = 'upgrade --back --reason slower';
export const NEWER = 'written by a newer version';
export const PATIENTLY = { timeout: 60_000, interval: 300 };

export const release = new OldRelease('272d8b9d');

/** Points the link that starts a broker at a build, and returns the link. */
export function install(name: string, program: string, { directory } = release): string {
  const link = join(directory, `lastmile-${name}`);
  rmSync(link, { force: true });
  symlinkSync(program, link);
  return link;
}

export function newCli({ directory }: At, line: string): Promise<Ended> {
  return typeIn(directory, [...words(line), '--instance', directory]);
}

export function cliOf({ program }: OldRelease): typeof newCli {
  return ({ directory }, line) => {
    const args = [...words(line), '--instance', directory, '--timeout', '60'];
    return runCommand(args, { program, cwd: directory });
  };
}

export const oldCli = cliOf(release);

export async function succeeds(at: At, line: string, cli = newCli): Promise<string> {
  const { code, out, err } = await cli(at, line);
  expect(code, `${line}: ${out}${err}`).toBe(0);
  return out;
}

export async function refuses(at: At, line: string, cli = newCli): Promise<string> {
  const { code, out, err } = await cli(at, line);
  expect(code, `${line}: ${out}`).not.toBe(0);
  return err;
}

export async function upgrade(at: At, name: string): Promise<void> {
  install(name, MAIN);
  expect(await succeeds(at, 'upgrade --reason next')).toContain(MAIN);
}
