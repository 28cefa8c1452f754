/** Implements `lastmile config share`, for files that another program than Lastmile has written. */

import { statSync } from 'node:fs';
import { shellPath } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { shareExistingFiles } from '../../../common/fs/broker-files.ts';
import { type LastmileConfig, parseConfig, readConfigBytes } from '../../../server/config/config.ts';
import { enterInstance, serviceUserFor } from '../../../server/config/service-user.ts';
import { unreadablePlaces } from './check-startup.ts';

/** Returns the paths that it changed. @throws CliError, ConfigError */
export async function shareFiles(file: string): Promise<readonly string[]> {
  const config = parseConfig(readConfigBytes(file), { file });
  const user = serviceUserFor(config);
  if (user === undefined) {
    requireNothingToShare(config);
    return [];
  }
  if (statSync(config.directory).gid !== user.gid) {
    const directory = shellPath(config.directory);
    throw new CliError(EXIT.failed, `${config.directory} does not belong to the broker's group`, {
      advice: `if it is the instance directory, run \`chgrp ${user.gid} ${directory}\` and \`chmod 0750 ${directory}\``,
    });
  }
  enterInstance(file);
  const shared = await shareExistingFiles();
  const closed = unreadablePlaces(config).map(({ path }) => path);
  if (closed.length === 0) return shared;
  throw new CliError(EXIT.failed, `user id ${user.uid} still cannot read ${closed.join(', ')}`, {
    advice: `move each file to ${config.directory}, outside client/, and give it to root and its group; or give that user access to it and its directories yourself`,
  });
}

function requireNothingToShare({ file, isolation }: LastmileConfig): void {
  if (isolation.user === undefined) return;
  // The broker's user owns an instance that it created itself.
  if (statSync(file).uid !== 0) return;
  throw new CliError(EXIT.failed, `only root can share the files of ${file}`, { advice: 'run this as root' });
}
