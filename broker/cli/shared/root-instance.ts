/** Prepares a command that root runs on the instance of an unprivileged broker. */

import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { defaultInstance } from '../../client/default-instance.ts';
import type { CliContext } from './context.ts';
import { tasks } from './local-tasks.ts';

/** The packaged timer runs `identity renew` as root on a service's own files, and the command switches to their owner. */
function actsAsOwner(command: Command): boolean {
  return command.parent?.name() === 'identity' && command.name() === 'renew';
}

/**
 * Warns if another user owns the instance, because that user can avoid the refusal by editing lastmile.yaml.
 * @throws CliError if the instance has `isolation.uid`, and another user than root can change it
 */
export async function enterInstanceAsRoot({ env, cwd, warn }: CliContext, command: Command): Promise<void> {
  if (process.getuid?.() !== 0) return;
  const flags = command.opts<{ instance?: string }>();
  const directory = resolve(cwd, flags.instance ?? defaultInstance(env, cwd));
  const file = resolve(directory, 'lastmile.yaml');
  const found = await Promise.all([directory, file].map((path) => stat(path).catch(() => undefined)));
  const isForeign = (uid = 0): boolean => uid !== 0 && String(uid) !== env['SUDO_UID'];
  const [ofDirectory, ofFile] = found;
  const [path, owner] = isForeign(ofDirectory?.uid) ? [directory, ofDirectory?.uid] : [file, ofFile?.uid];
  if (isForeign(owner) && !actsAsOwner(command)) {
    warn?.(
      `${path} belongs to user ${owner}, who can choose the programs and paths that root's commands use: run this as that user, or review the instance and give it to root`,
    );
  }
  if (ofFile?.isFile() !== true) return;
  // The parser is slow to load, and the files of a root broker have no other owner or group.
  if (found.every((stats) => stats?.uid === 0 && stats.gid === 0)) return;
  await tasks.enterInstance(file);
}
