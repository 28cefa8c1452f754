/** Copies the owner, mode, ACL and extended attributes between files. Node has no API for the last two, so GNU cp copies them. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { FileHandle } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

let isAvailable: Promise<boolean> | undefined;

/** False on systems without GNU cp, such as Alpine and macOS. */
export function canCopyAttributes(): Promise<boolean> {
  isAvailable ??= cp(['--attributes-only', '--preserve=xattr', '--version']).then(
    (problem) => problem === undefined,
    () => false,
  );
  return isAvailable;
}

/** Copies the owner and sets `mode`. Copies the ACL and extended attributes only if `canCopyAttributes` is true. */
export async function copyAttributes(from: FileHandle, to: FileHandle, mode: number): Promise<void> {
  const { uid, gid } = await from.stat();
  await to.chown(uid, gid);
  await copyExtended(from, to);
  await to.chmod(mode);
}

async function copyExtended(from: FileHandle, to: FileHandle): Promise<void> {
  if (!(await canCopyAttributes())) return;
  // `all` adds the SELinux context but ignores failures; naming `xattr` makes them errors. Descriptors cannot be swapped as paths can.
  const options = [
    '--attributes-only',
    '--preserve=all',
    '--preserve=xattr',
    '--no-preserve=timestamps,links',
  ];
  const problem = await cp([...options, '/dev/fd/3', '/dev/fd/4'], from.fd, to.fd);
  if (problem !== undefined)
    throw new CliError(EXIT.failed, `its ACL or extended attributes cannot be kept: ${problem}`);
}

/** @returns the error output, or undefined on success */
async function cp(args: readonly string[], ...descriptors: number[]): Promise<string | undefined> {
  const child = spawn('/bin/cp', args, { stdio: ['ignore', 'ignore', 'pipe', ...descriptors] });
  const [[code], output] = await Promise.all([once(child, 'close'), text(child.stderr!)]);
  return code === 0 ? undefined : output.trim();
}
