/** Resolves `lastmile init --user`, and lists the steps that let that user run the broker. */

import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { shellPath } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Owner } from '../../../common/fs/replace-file.ts';
import type { ProductionSettings } from './templates.ts';

export interface SharedUser {
  /** True if all processes run as one unprivileged user. */
  readonly isShared?: boolean | undefined;
  /** That user, unless the platform assigns it. */
  readonly user?: Owner | undefined;
}

const MAX_ID = 2 ** 31 - 1;
const NOBODY = 65_534;

/** @throws CliError */
export function sharedUserOf(given: string | undefined, platform: string | undefined): SharedUser {
  if (given === undefined) return {};
  if (given === 'auto' && platform === 'kubernetes') return { isShared: true };
  const isImage = platform === 'kubernetes' || platform === 'container';
  const account = isImage ? undefined : accountOf(given);
  if (account === undefined && !/^\d+$/.test(given)) {
    throw new CliError(
      EXIT.usage,
      `--user ${JSON.stringify(given)} is not a user id${isImage ? '' : ' or an account on this machine'}`,
      {
        advice: 'give an unused id, such as 10001; `auto` requires --for kubernetes',
      },
    );
  }
  const user = account ?? { uid: Number(given), gid: Number(given) };
  if ([user.uid, user.gid].some((id) => id === 0 || id === NOBODY || id > MAX_ID)) {
    throw new CliError(
      EXIT.usage,
      `--user needs a dedicated user and group: not root or nobody, and with ids up to ${MAX_ID}`,
    );
  }
  return { isShared: true, user };
}

/** Looks up a name or a user id, also in a directory service. */
export function accountOf(user: string): Owner | undefined {
  const { status, stdout } = spawnSync('getent', ['passwd', '--', user], { encoding: 'utf8' });
  if (status !== 0) return undefined;
  const [, , uid, gid] = stdout.split(':');
  return { uid: Number(uid), gid: Number(gid) };
}

/**
 * Root keeps the instance directory, because its commands run the programs and write the paths that those files name.
 * Returns no commands for a root broker, or if the user itself runs `init`. @throws CliError
 */
export function handOverSteps(
  directory: string,
  { user, data, key, token }: ProductionSettings,
): readonly string[] {
  if (user === undefined || user.uid === process.geteuid?.()) return [];
  if (`${directory}/`.startsWith(`${data}/`)) {
    throw new CliError(EXIT.usage, `--data ${data} would give the user of --user the instance ${directory}`, {
      advice: 'keep the instance directory outside the data directory',
    });
  }
  const secrets = token.pin !== undefined && 'file' in token.pin ? [key, token.pin.file] : [key];
  const owned = [data, ...secrets.filter((file) => !file.startsWith(`${directory}/`))];
  return [
    `chown -R 0:${user.gid} ${shellPath(directory)}`,
    `chmod -R g+rX,g-w ${shellPath(directory)}`,
    `chmod 0700 ${shellPath(join(directory, 'client'))}`,
    `install -d -m 0711 ${shellPath(data)}`,
    `chown -R ${user.uid}:${user.gid} ${owned.map(shellPath).join(' ')}`,
  ];
}
