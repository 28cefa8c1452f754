/** Copies a PIN, or another secret, into the directory that `lastmile init` writes. */

import { existsSync } from 'node:fs';
import { copyFile, mkdir, open, rename, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory } from '../../../common/fs/replace-file.ts';
import { UnfinishedFiles } from '../../../common/fs/unfinished-files.ts';
import { nameTaken } from '../../shared/write-files.ts';

/** Keeps the PIN out of this process's memory. Recognises an interrupted run's copy by its size and time. */
export async function copyPin(from: string, to: string): Promise<void> {
  const { size, mtime } = await stat(from);
  if (existsSync(to)) {
    const old = await stat(to);
    if (old.size !== size || old.mtime.getTime() !== mtime.getTime()) throw nameTaken(to);
    return;
  }
  await mkdir(dirname(to), { recursive: true, mode: 0o700 });
  using unfinished = new UnfinishedFiles();
  await unfinished.create(`${to}.new`, () => copyFile(from, `${to}.new`));
  await using copy = await open(`${to}.new`);
  await copy.chmod(0o600);
  await copy.utimes(mtime, mtime);
  await copy.sync();
  await rename(`${to}.new`, to);
  await syncDirectory(dirname(to));
}
