/** Builds releases of the working tree, including uncommitted changes, with `npm run package` in separate clones. */

import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Format, pack } from '../../../deploy/release/formats.ts';
import { CACHE } from '../../counterparts/support.ts';
import { done } from './own-root.ts';

export const REPOSITORY = fileURLToPath(new URL('../../../', import.meta.url));

/** The files of the working tree that git does not ignore. */
const SOURCE = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
  cwd: REPOSITORY,
  encoding: 'utf8',
})
  .split('\0')
  .filter((path) => path !== '' && existsSync(join(REPOSITORY, path)));

/** Turns `directory` into a clone. The same tree always gives the same commit. */
export function cloneInto(directory: string): void {
  mkdirSync(directory, { recursive: true });
  for (const path of SOURCE) cpSync(join(REPOSITORY, path), join(directory, path));
  symlinkSync(join(REPOSITORY, 'node_modules'), join(directory, 'node_modules'));
  const who = { NAME: 'A Test', EMAIL: 'test@example.org', DATE: '2026-01-02T03:04:05Z' };
  const env = Object.fromEntries(
    Object.entries(who).flatMap(([name, value]) =>
      ['AUTHOR', 'COMMITTER'].map((role) => [`GIT_${role}_${name}`, value]),
    ),
  );
  // Disable garbage collection, which would continue in the background.
  const script =
    'git init -q && echo /node_modules >.git/info/exclude && git add -A && git -c gc.auto=0 commit -qm source';
  execFileSync('sh', ['-c', script], { cwd: directory, env: { PATH: process.env['PATH'], ...env } });
}

/** Returns the directory of a release that all tests in a run share. It has no .deb, .rpm or client library. Do not modify it. */
export async function sharedRelease(): Promise<string> {
  const cache = process.env['RUN_CACHE']!;
  // To skip the build while you edit only a test, name a release that outlives the run.
  const shared = process.env['LASTMILE_TEST_RELEASE'] ?? join(cache, 'release');
  if (existsSync(shared)) return shared;
  // The first caller builds it, and the others wait.
  await done(['flock', `${shared}.lock`, process.execPath, import.meta.filename, shared], process.env);
  return shared;
}

async function buildRelease(directory: string): Promise<void> {
  if (existsSync(directory)) return;
  const clone = mkdtempSync(join(tmpdir(), 'lastmile-clone-'));
  try {
    cloneInto(clone);
    // Not through bootstrap.sh: after a change to the lockfile, its `npm ci` would empty the linked node_modules.
    await done(
      ['sh', '-c', 'umask 022; node deploy/release/main.ts package --no-deb --no-rpm --no-clients'],
      { ...process.env, LASTMILE_CACHE: CACHE, INIT_CWD: clone },
      clone,
    );
    renameSync(join(clone, 'release'), directory);
  } finally {
    rmSync(clone, { recursive: true });
  }
}

/** Unpacks the shared release's tarball, so that `directory` has its `bin/`. */
export async function unpackRelease(directory: string): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const unpack = 'tar -xzf "$0"/*.tar.gz --strip-components=1';
  await done(['sh', '-c', unpack, await sharedRelease()], process.env, directory);
}

/**
 * Packs the shared release as a .deb or .rpm in `directory`, in seconds, and returns the file's path.
 *
 * @param changes `version` is what the package and `lastmile version` report; `edit` changes the tree before packing
 */
export async function repackage(
  format: Format,
  directory: string,
  changes: { readonly version?: string; readonly edit?: (tree: string) => void } = {},
): Promise<string> {
  mkdirSync(directory, { recursive: true });
  const scratch = mkdtempSync(join(directory, 'scratch-'));
  try {
    const tree = join(scratch, 'tree');
    await unpackRelease(tree);
    const manifest = JSON.parse(readFileSync(join(tree, 'package.json'), 'utf8')) as { version: string };
    const { version = manifest.version, edit } = changes;
    writeFileSync(join(tree, 'package.json'), `${JSON.stringify({ ...manifest, version }, null, 2)}\n`);
    edit?.(tree);
    // Level 0 does not compress.
    const packing = { tree, version, seconds: 1_767_323_045, scratch, level: format === 'tar.gz' ? 1 : 0 };
    const [name = ''] = await pack(packing, [format], directory);
    return join(directory, name);
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

if (import.meta.main) await buildRelease(process.argv[2]!);
