/** Keeps the bootstrap CA and its passphrase out of the broker's directories and backups. */

import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { MANIFEST } from '../../../../server/backup/manifest.ts';

/** Resolves symbolic links in a path whose last components may not exist yet. */
const realPath = (path: string): string =>
  existsSync(path) ? realpathSync(path) : join(realPath(dirname(path)), basename(path));

export function requireOutside(secrets: readonly string[], directories: readonly string[]): void {
  const own = directories.map(realPath);
  for (const secret of secrets)
    for (let at = realPath(secret); at !== '/'; at = dirname(at))
      if (own.includes(at) || [MANIFEST, 'state'].every((name) => existsSync(join(at, name))))
        throw new CliError(
          EXIT.usage,
          `${secret} is inside ${at}: the CA and its passphrase must be outside the broker's directories and backups`,
          {
            advice: 'choose another directory for the CA, or another --ca-passphrase-file',
          },
        );
}
