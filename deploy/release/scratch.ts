/** Manages the directory in which a release is built. It is beside the release, so that a rename can publish it. */

import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The name has the builder's process ID. The dot hides the copied sources from the globs of tests and linters. */
const NAME = /^\.lastmile-package-(\d+)-\w{6}$/;

/** Creates a scratch directory in `parent`. Git ignores it, so it never makes a clone differ from its commit. */
export function createScratch(parent: string): string {
  mkdirSync(parent, { recursive: true });
  const scratch = mkdtempSync(join(parent, `.lastmile-package-${process.pid}-`));
  writeFileSync(join(scratch, '.gitignore'), '*\n');
  return scratch;
}

/** Removes the scratch directories that interrupted builds left in `parent`. A running build keeps its own. */
export function removeAbandonedScratch(parent: string): void {
  if (!existsSync(parent)) return;
  for (const name of readdirSync(parent)) {
    const pid = NAME.exec(name)?.[1];
    if (pid === undefined || existsSync(`/proc/${pid}`)) continue;
    try {
      rmSync(join(parent, name), { recursive: true });
    } catch {
      // It may be another user's, in a shared directory. It does not hinder this build.
    }
  }
}
