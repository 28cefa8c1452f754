/** The version and the commit of this program. */

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

const ROOT = new URL('../../../', import.meta.url);
const manifest = JSON.parse(readFileSync(new URL('package.json', ROOT), 'utf8')) as {
  readonly version: string;
  /** Written by the build. */
  readonly gitHead?: string;
};

export const VERSION: string = manifest.version;

/** Returns the commit of the build or clone, if known, with `-dirty` if tracked files differ from it. */
export function sourceCommit(): string | undefined {
  // Without this check, git would report a repository that merely contains the installation.
  if (manifest.gitHead !== undefined || !existsSync(new URL('.git', ROOT))) return manifest.gitHead;
  try {
    const args = ['describe', '--always', '--dirty', '--abbrev=40', '--exclude=*'];
    return execFileSync('git', args, { cwd: ROOT, encoding: 'utf8', stdio: 'pipe' }).trim();
  } catch {
    return undefined;
  }
}
