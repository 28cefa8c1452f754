/**
 * Lets an unprivileged broker's group read the files of root's that the broker and its backup job need.
 *
 * Root keeps owning them. Every other file stays private, because it may hold a secret of someone else's.
 */

import { existsSync, type Stats } from 'node:fs';
import { chmod, chown, type FileHandle, realpath, stat } from 'node:fs/promises';
import { dirname, join, relative, resolve } from 'node:path';
import { resolvePathSteps } from './path-resolution.ts';

/** The files that deploy/systemd/lastmile-backup.service mounts, so that it needs no access to `client/` itself. */
export const BACKUP_PROFILE = ['client/backup.json', 'client/backup.pem', 'client/backup_key.pem'] as const;
/** Where those files lead, also after `identity renew` has made links of them. */
const BACKUP_TARGET = /^backup(\.json|\.pem|_key\.pem|_key\.pem\.d\/.+\.pem)$/;

/** The instance directories of unprivileged brokers, each with its broker's group. */
const brokerGroups = new Map<string, number>();
const neededPaths = new Set<string>();

interface NeededFile {
  /** These paths have no links. */
  readonly path: string;
  /** The directories that the broker must enter, below the instance directory. */
  readonly directories: readonly string[];
  readonly group: number;
}

/** Makes `shareWithBroker` take effect in an unprivileged broker's instance directory, for that broker's group. */
export function shareNewFiles(instance: string, group: number): void {
  brokerGroups.set(instance, group);
  for (const name of BACKUP_PROFILE) shareWithBroker(join(instance, name));
}

/** Declares that the broker needs `path`, which need not exist yet. */
export function shareWithBroker(path: string): void {
  neededPaths.add(resolve(path));
}

/** Shares a file that is being written to `path`, and the directories above it, if the broker needs it. */
export async function shareIfNeeded(handle: FileHandle, path: string): Promise<void> {
  const needed = await neededFiles();
  if (needed.length === 0) return;
  const target = await withoutLinks(path);
  const file = needed.find((one) => one.path === target);
  if (file === undefined) return;
  for (const directory of file.directories) await sharePath(directory, file.group);
  const mode = sharedMode(await handle.stat(), file.group);
  if (mode === undefined) return;
  await handle.chmod(mode);
  await handle.chown(0, file.group);
}

/** Shares every needed file that exists, and the directories above it. Returns the paths that it changed. */
export async function shareExistingFiles(): Promise<string[]> {
  const changed: string[] = [];
  for (const { path, directories, group } of await neededFiles()) {
    const isFile = existsSync(path) && (await stat(path)).isFile();
    if (!isFile) continue;
    for (const one of [...directories, path]) {
      if (await sharePath(one, group)) changed.push(one);
    }
  }
  return changed;
}

/** Returns false if it changed nothing. */
async function sharePath(path: string, group: number): Promise<boolean> {
  const mode = sharedMode(await stat(path), group);
  if (mode === undefined) return false;
  // The mode comes first, because the old one may let the group write.
  await chmod(path, mode);
  await chown(path, 0, group);
  return true;
}

/** Returns undefined if the broker has access already, or if another group would lose its own. */
function sharedMode({ mode, gid }: Stats, group: number): number | undefined {
  const wanted = (mode >> 6) & 0o5;
  const granted = gid === group ? mode >> 3 : mode;
  if ((granted & wanted) === wanted) return undefined;
  if (gid !== 0 && gid !== group) return undefined;
  return (mode & 0o7707) | (wanted << 3);
}

async function neededFiles(): Promise<NeededFile[]> {
  if (process.geteuid?.() !== 0) return [];
  const files: NeededFile[] = [];
  for (const [instance, group] of brokerGroups) {
    for (const path of neededPaths) {
      const found = await locate(instance, path);
      if (found !== undefined) files.push({ ...found, group });
    }
  }
  return files;
}

/** Returns undefined if the broker of `instance` must not get the file. */
async function locate(instance: string, given: string): Promise<Omit<NeededFile, 'group'> | undefined> {
  if (!(await onlyRootControls(given))) return undefined;
  const path = await withoutLinks(given);
  const top = await withoutLinks(instance);
  if (!path.startsWith(`${top}/`)) return undefined;
  const clients = await withoutLinks(join(top, 'client'));
  if (path.startsWith(`${clients}/`)) {
    return BACKUP_TARGET.test(relative(clients, path)) ? { path, directories: [] } : undefined;
  }
  const directories: string[] = [];
  for (let at = dirname(path); at !== top; at = dirname(at)) directories.unshift(at);
  return { path, directories };
}

/** Otherwise another user could redirect `path` to a secret, before or after this check. */
async function onlyRootControls(path: string): Promise<boolean> {
  const resolution = await resolvePathSteps(path).catch(() => undefined);
  if (resolution === undefined) return false;
  return resolution.steps.every(({ stats }) => stats === undefined || isRootsAlone(stats));
}

function isRootsAlone(stats: Stats): boolean {
  if (stats.uid !== 0) return false;
  if (!stats.isDirectory()) return true;
  const isSticky = (stats.mode & 0o1000) !== 0;
  return isSticky || (stats.mode & 0o022) === 0;
}

/** The path need not exist. */
async function withoutLinks(path: string): Promise<string> {
  let nearest = resolve(path);
  while (!existsSync(nearest)) nearest = dirname(nearest);
  return join(await realpath(nearest), relative(nearest, path));
}
