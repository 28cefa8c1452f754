/** Asks git which files a change touches. */

import { execFileSync } from 'node:child_process';

export interface Change {
  readonly name: string;
  /** Includes deleted files, and both names of a renamed file. */
  readonly paths: readonly string[];
}

export class RevisionError extends Error {}

function listed(root: string, ...args: string[]): string[] {
  const output = execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: 'pipe' });
  return output.split('\0').filter((path) => path !== '');
}

const NAMES = ['-z', '--name-only', '--no-renames'];

function committed(root: string, revision: string): string[] {
  const isRange = revision.includes('..');
  const command = isRange ? ['diff'] : ['show', '--format=', '--diff-merges=first-parent'];
  const target = isRange ? revision : `${revision}^{commit}`;
  try {
    return listed(root, ...command, ...NAMES, '--end-of-options', target, '--');
  } catch (cause) {
    throw new RevisionError(`\`${revision}\` is not a commit or a range such as main...HEAD`, { cause });
  }
}

/** @param revision a commit or a range. By default the uncommitted changes, or else the last commit. */
export function changeOf(root: string, revision: string | undefined): Change {
  if (revision !== undefined) return { name: revision, paths: committed(root, revision) };
  const edited = listed(root, 'diff', ...NAMES, 'HEAD', '--');
  const untracked = listed(root, 'ls-files', '-z', '--others', '--exclude-standard');
  const paths = [...edited, ...untracked];
  if (paths.length > 0) return { name: 'the uncommitted changes', paths };
  return { name: 'the last commit', paths: committed(root, 'HEAD') };
}
