/** Copies sealed PIN files into and out of a backup. */

import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { readSealedFile } from '../../keys/tokens/sealed-file.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { Manifest } from './manifest.ts';

/** Maps names in a backup to paths. A name depends only on the path, so it survives making `next_pin` the `pin`. */
function sealedFilesOf({ places, directory }: LastmileConfig): Map<string, string> {
  const nameOf = (path: string): string =>
    `state/sealed-pins/${hash('sha256', relative(directory, path)).slice(0, 16)}`;
  return new Map(places.filter(({ kind }) => kind === 'sealed-pin').map(({ path }) => [nameOf(path), path]));
}

export async function backUpSealedPins(
  config: LastmileConfig,
  backup: { put(name: string, bytes: Uint8Array): Promise<void> },
): Promise<void> {
  for (const [name, path] of sealedFilesOf(config)) {
    // Validate it, so that a mistaken path cannot put a PIN in the backup.
    await readSealedFile(path);
    await backup.put(name, await readFile(path));
  }
}

/** Keeps existing files, which may be newer. A forged file fails authentication when it is unsealed. */
export async function restoreSealedPins(
  config: LastmileConfig,
  backup: string,
  { files }: Manifest,
): Promise<void> {
  for (const [name, path] of sealedFilesOf(config)) {
    if (!(name in files) || existsSync(path)) continue;
    const content = await readFile(join(backup, name));
    try {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      await replaceFile(path, content);
    } catch (cause) {
      // An unprivileged broker's user cannot write in its instance directory.
      if ((cause as NodeJS.ErrnoException).code !== 'EACCES') throw cause;
      throw new CliError(EXIT.failed, `the sealed PIN ${path} is missing, and this user cannot create it`, {
        advice: `copy ${join(backup, name)} there, let the broker's group read it, and restore again`,
        cause,
      });
    }
  }
}
