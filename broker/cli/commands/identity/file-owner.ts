/** Keeps a service from misusing root's renewal of its profile, by naming or linking to another user's files. */

import { existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type PairPaths, replacedName } from './certificate-store.ts';

function directoriesAbove(path: string): string[] {
  const parent = dirname(path);
  return parent === path ? [] : [parent, ...directoriesAbove(parent)];
}

/**
 * If root runs the command and the key's owner controls the profile or a directory, acts as that user until disposed.
 * @throws CliError if a third user controls the profile or a directory
 */
export function actAsOwner(profileFile: string, { certificate, key }: PairPaths): Disposable | undefined {
  if (process.geteuid?.() !== 0) return undefined;
  const { uid, gid } = statSync(key);
  // The command line can take the place of a profile.
  const profiles = [profileFile].filter(existsSync);
  const files = [...profiles, certificate, key];
  const directories = [...files, ...files.map(replacedName)].flatMap(directoriesAbove);
  const trusted = [...profiles, ...directories];
  const foreign = trusted.find((path) => ![0, uid].includes(statSync(path).uid));
  if (foreign !== undefined) {
    throw new CliError(EXIT.usage, `${foreign} belongs to neither root nor the owner of ${key}`, {
      advice: 'give the profile, its files and their directory to one user',
    });
  }
  if (trusted.every((path) => statSync(path).uid === 0)) return undefined;
  return actAs(uid, gid);
}

function actAs(uid: number, gid: number): Disposable {
  const ownGroup = process.getegid?.() ?? 0;
  const ownGroups = process.getgroups?.() ?? [];
  process.setgroups?.([]);
  process.setegid?.(gid);
  process.seteuid?.(uid);
  return {
    [Symbol.dispose]() {
      process.seteuid?.(0);
      process.setegid?.(ownGroup);
      process.setgroups?.(ownGroups);
    },
  };
}
