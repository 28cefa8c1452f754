/** Lets a command that root runs act for the unprivileged user in `isolation.uid`. */

import { spawnSync } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { dropPrivileges } from '../../../hsm-adapters/processes/child-side.ts';
import { groupId } from '../../../hsm-adapters/processes/isolation.ts';
import { shellWord } from '../../base/command-hint.ts';
import { findUnsafeAncestor, findWritableByOthers } from '../../common/config/file-checks.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { shareNewFiles, shareWithBroker } from '../../common/fs/broker-files.ts';
import type { Owner } from '../../common/fs/replace-file.ts';
import { readBytesSync } from '../../common/text/read-file.ts';
import { type LastmileConfig, MAX_CONFIG_BYTES, parseConfig } from './config.ts';

type Settings = Pick<LastmileConfig, 'file' | 'directory' | 'isolation' | 'tokens'>;

/**
 * Returns undefined unless this process is root and the broker is not. Whoever can change the configuration chooses
 * this user, its groups and the module that it loads. @throws CliError unless only root can change it
 */
export function serviceUserFor({ file, directory, isolation: { user } }: Settings): Owner | undefined {
  if (process.getuid?.() !== 0 || user === undefined) return undefined;
  const problem = findWritableByOthers(file, true) ?? findUnsafeAncestor(file)?.message;
  if (problem === undefined) return user;
  throw new CliError(
    EXIT.failed,
    `root acts on an instance only if only root can change it, but ${problem}`,
    {
      advice: `run this as user id ${user.uid}, or review the files in ${shellWord(directory)} and give them to root: see docs/guides/run-without-root.md`,
    },
  );
}

/** Runs before a command of root's uses the instance of `file`. @throws CliError like `serviceUserFor` */
export function enterInstance(file: string): void {
  let config: LastmileConfig;
  try {
    config = parseConfig(readBytesSync(file, MAX_CONFIG_BYTES), { file });
  } catch {
    // A command that needs the configuration reports this itself.
    return;
  }
  const user = serviceUserFor(config);
  if (user === undefined) return;
  shareNewFiles(config.directory, user.gid);
  for (const { path } of config.places) shareWithBroker(path);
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
    if (error !== undefined) {
      throw new CliError(EXIT.failed, `cannot act as user id ${user.uid}: ${error.message}`, {
        advice: 'run this with the capabilities SETUID and SETGID: see docs/guides/run-without-root.md',
        cause: error,
      });
    }
    return status === 0;
  }
  try {
    accessSync(path, access === 'read' ? constants.R_OK : constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
