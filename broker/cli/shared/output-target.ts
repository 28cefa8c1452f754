/** Examines the place where an output will go, without changing it. */

import { randomBytes } from 'node:crypto';
import {
  accessSync,
  constants,
  existsSync,
  lstatSync,
  readlinkSync,
  realpathSync,
  rmSync,
  type Stats,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { fileId } from '../../client/agent/core/protected-files.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

const STICKY = 0o1000;
/** The kernel's limit. */
const MAX_LINKS = 40;
const STANDARD_STREAMS: Readonly<Record<string, number>> = { '/dev/stdout': 1, '/dev/stderr': 2 };

/** Temporary names omit the output file's name, which may already be at the length limit. */
export function temporaryIn(directory: string): string {
  return join(directory, `.lastmile-${randomBytes(6).toString('hex')}`);
}

/** Returns the descriptor that a path such as /dev/stdout names. The shell has opened its file, so nothing replaces it. */
export function descriptorOf(path: string): number | undefined {
  const [, number] = /^\/(?:dev|proc\/self)\/fd\/(\d+)$/.exec(path) ?? [];
  return number === undefined ? STANDARD_STREAMS[path] : Number(number);
}

/** Is the same for all paths that lead to one file, even before it exists. Undefined for a device or a pipe. */
export function targetId(path: string): string | undefined {
  if (existsSync(path)) return fileId(path);
  let target = path;
  try {
    for (let links = 0; links < MAX_LINKS; links++) {
      target = join(realpathSync(dirname(target)), basename(target));
      if (lstatSync(target, { throwIfNoEntry: false })?.isSymbolicLink() !== true) break;
      target = resolve(dirname(target), readlinkSync(target));
    }
  } catch {
    // Nothing else leads to a file in a directory that is missing.
  }
  return target;
}

/** @returns the regular file that `writeOutput` would replace @throws a system error if `writeOutput` would fail */
export function probeFile(path: string): Stats | undefined {
  const descriptor = descriptorOf(path);
  if (descriptor === 1 || descriptor === 2) return undefined;
  const existing = statSync(path, { throwIfNoEntry: false });
  if (existing?.isDirectory()) throw systemError('EISDIR');
  if (existing?.isSocket()) throw systemError('ENXIO');
  if (descriptor !== undefined || existing?.isFile() === false) {
    accessSync(path, constants.W_OK);
    return undefined;
  }
  const directory = dirname(existing === undefined ? path : realpathSync(path));
  probeDirectory(directory);
  if (existing !== undefined) probeReplacement(path, existing, statSync(directory));
  return existing;
}

/** Like `probeFile`, for a directory that the command creates, with its parents, if it is missing. */
export function probeNewDirectory(path: string): void {
  let nearest = path;
  while (lstatSync(nearest, { throwIfNoEntry: false }) === undefined) nearest = dirname(nearest);
  probeDirectory(nearest);
}

/** Writes a real file, because permissions say nothing of a full disk, or of what root can do in /proc. */
function probeDirectory(directory: string): void {
  const probe = temporaryIn(directory);
  try {
    writeFileSync(probe, '.', { flag: 'wx', mode: 0o600 });
  } finally {
    if (existsSync(probe)) rmSync(probe);
  }
}

function probeReplacement(path: string, file: Stats, directory: Stats): void {
  const owners = [0, file.uid, directory.uid];
  if ((directory.mode & STICKY) !== 0 && !owners.includes(process.geteuid?.() ?? 0)) {
    throw systemError('EPERM');
  }
  try {
    accessSync(path, constants.W_OK);
  } catch (error) {
    // A rename replaces a file without write permission, but not one that is immutable or mounted read-only.
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error;
  }
}

export function systemError(code: string): Error {
  return Object.assign(new Error(code), { code });
}

export function cannotWrite(file: string, cause: unknown, advice?: string): CliError {
  const { code } = cause as NodeJS.ErrnoException;
  return new CliError(EXIT.failed, `cannot write \`${file}\`: ${code}`, { cause, ...(advice && { advice }) });
}
