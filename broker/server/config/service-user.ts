/** Lets a command that root runs act for the unprivileged user in `isolation.uid`. */

import { spawnSync } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { dropPrivileges } from '../../../hsm-adapters/processes/child-side.ts';
import { groupId } from '../../../hsm-adapters/processes/isolation.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Owner } from '../../common/fs/replace-file.ts';
import type { LastmileConfig } from './config.ts';

type Settings = Pick<LastmileConfig, 'isolation' | 'tokens'>;

/** Returns undefined unless this process is root and the broker is not. */
export function serviceUserFor({ isolation }: Settings): Owner | undefined {
  return process.getuid?.() === 0 ? isolation.user : undefined;
}

/**
 * Gives up root permanently, so that the broker can read what the command writes, and no module or PIN command runs as
 * root. @throws CliError if the user could not read one of `inputs`
 */
export function becomeServiceUser(config: Settings, inputs: readonly string[] = []): void {
  const user = serviceUserFor(config);
  if (user === undefined) return;
  const closed = inputs.find((path) => !brokerMay(config, 'read', path));
  if (closed !== undefined) {
    throw new CliError(EXIT.usage, `this command runs as user id ${user.uid}, who cannot read ${closed}`, {
      advice: `put it in a directory that the user can enter, and run \`chown -R ${user.uid}\` on it`,
    });
  }
  dropPrivileges({ ...user, groups: config.tokens.flatMap(({ groups }) => groups.map(groupId)) });
}

/** Asks the kernel, so that parent directories and ACLs count. */
export function brokerMay(config: Settings, access: 'read' | 'write', path: string): boolean {
  const user = serviceUserFor(config);
  if (user !== undefined) {
    const { status, error } = spawnSync('test', [access === 'read' ? '-r' : '-w', path], {
      ...user,
      env: {},
    });
    if (error !== undefined) throw error;
    return status === 0;
  }
  try {
    accessSync(path, access === 'read' ? constants.R_OK : constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
