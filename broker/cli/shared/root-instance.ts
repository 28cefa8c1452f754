/** Prepares a command that root runs on the instance of an unprivileged broker. */

import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { defaultInstance } from '../../client/default-instance.ts';
import type { CliContext } from './context.ts';

/** @throws CliError if the instance has `isolation.uid`, and another user than root can change it */
export async function enterInstanceAsRoot({ env, cwd }: CliContext, command: Command): Promise<void> {
  if (process.getuid?.() !== 0) return;
  const flags = command.opts<{ instance?: string }>();
  const directory = resolve(cwd, flags.instance ?? defaultInstance(env, cwd));
  const file = resolve(directory, 'lastmile.yaml');
  const found = await Promise.all([stat(directory), stat(file)]).catch(() => undefined);
  if (found === undefined || !found[1].isFile()) return;
  // The parser is slow to load, and the files of a root broker have no other owner or group.
  if (found.every(({ uid, gid }) => uid === 0 && gid === 0)) return;
  const { enterInstance } = await import('../../server/config/service-user.ts');
  enterInstance(file);
}
