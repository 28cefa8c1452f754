/** Copies the owner, mode, ACL and extended attributes between files. Node has no API for the last two, so GNU cp copies them. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fstatSync } from 'node:fs';
import { type FileHandle, readlink } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

// `all` adds the SELinux context but ignores failures; naming `xattr` makes them errors.
const OPTIONS = ['--attributes-only', '--preserve=all', '--preserve=xattr', '--no-preserve=timestamps,links'];
const GATHER_MS = 20;
const OWNER_ONLY = 0o600;

/** The files that wait for one `cp`: the descriptor of each target, by that of its source. */
let batch: { readonly targets: Map<number, number>; readonly isCopied: Promise<boolean> } | undefined;
/** Most commands replace one file, which waits for no others. */
let isFirstBatch = true;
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
  const { uid, gid } = fstatSync(from.fd);
  const current = fstatSync(to.fd);
  if (current.uid !== uid || current.gid !== gid) await to.chown(uid, gid);
  await copyExtended(from, to);
  await to.chmod(mode);
}

async function copyExtended(from: FileHandle, to: FileHandle): Promise<void> {
  if (!(await canCopyAttributes())) return;
  if (await copyInBatch(from.fd, to.fd)) return;
  // The failed batch may have made the target read-only.
  await to.chmod(OWNER_ONLY);
  // Only a copy of its own shows which file failed. Descriptors cannot be swapped as paths can.
  const problem = await cp([...OPTIONS, '/dev/fd/3', '/dev/fd/4'], [from.fd, to.fd]);
  if (problem !== undefined)
    throw new CliError(EXIT.failed, `its ACL or extended attributes cannot be kept: ${problem}`);
}

/** Starting a process costs more than replacing a small file, so concurrent calls share one. */
function copyInBatch(from: number, to: number): Promise<boolean> {
  if (batch === undefined) {
    const targets = new Map<number, number>();
    batch = { targets, isCopied: copyBatch(targets).catch(() => false) };
  }
  batch.targets.set(from, to);
  return batch.isCopied;
}

/** `cp` copies many files only under their own names, so it inherits each target under the number of its source. */
async function copyBatch(targets: ReadonlyMap<number, number>): Promise<boolean> {
  await setTimeout(isFirstBatch ? 0 : GATHER_MS);
  isFirstBatch = false;
  batch = undefined;
  const pid = await readlink('/proc/self');
  const sources = [...targets.keys()].map((fd) => `/proc/${pid}/fd/${fd}`);
  const inherited = Array.from(
    { length: Math.max(...targets.keys()) + 1 },
    (_, fd) => targets.get(fd) ?? 'ignore',
  );
  return (await cp([...OPTIONS, ...sources, '/dev/fd/'], inherited.slice(3))) === undefined;
}

/** Gives an open file the new name `path`. Node's `link` cannot follow /dev/fd. @returns false if that fails */
export async function linkOpenFile(file: FileHandle, path: string): Promise<boolean> {
  const args = ['--link', '--dereference', '--no-target-directory', '--', '/dev/fd/3', path];
  return await cp(args, [file.fd]).then(
    (problem) => problem === undefined,
    () => false,
  );
}

/** @param descriptors the child's, from 3 on @returns the error output, or undefined on success */
async function cp(
  args: readonly string[],
  descriptors: (number | 'ignore')[] = [],
): Promise<string | undefined> {
  const child = spawn('/bin/cp', args, { stdio: ['ignore', 'ignore', 'pipe', ...descriptors] });
  const [[code], output] = await Promise.all([once(child, 'close'), text(child.stderr!)]);
  return code === 0 ? undefined : output.trim();
}
