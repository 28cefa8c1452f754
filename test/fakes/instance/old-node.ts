/** The last Node that releases before 0.6.0 run on. */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempDisposableSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fetchNode } from '../../../deploy/release/runtime.ts';
import { CACHE } from '../../counterparts/support.ts';

export const RELEASE_0_5_0 = 'dfc593d1';
export const OLD_NODE = 'v26.10.0';

/** Returns a cached directory with `bin/node` and `include/node`, from the lockfile of release 0.5.0. */
export async function oldNode(): Promise<string> {
  const cached = join(CACHE, `node-${OLD_NODE}-${process.arch}`);
  if (existsSync(cached)) return cached;
  mkdirSync(CACHE, { recursive: true });
  using scratch = mkdtempDisposableSync(`${cached}.`);
  const lockfile = execFileSync('git', ['show', `${RELEASE_0_5_0}:package-lock.json`], {
    cwd: import.meta.dirname,
  });
  writeFileSync(join(scratch.path, 'package-lock.json'), lockfile);
  const { directory } = await fetchNode(scratch.path, scratch.path);
  execFileSync('sh', ['-c', 'tar -xzf *.tgz --no-same-owner package/include'], { cwd: scratch.path });
  // Another test file may have fetched it in the meantime.
  if (!existsSync(cached)) renameSync(directory, cached);
  return cached;
}
