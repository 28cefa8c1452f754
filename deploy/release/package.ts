/**
 * Builds a commit's package, SBOM and provenance reproducibly. The output depends only on the commit, Node and the
 * tools that the provenance names, and not on the directory, user, umask or clock.
 */

import { spawnSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NATIVE_PACKAGE } from '../../hsm-adapters/processes/role-code.ts';
import { buildTree } from '../build/build.ts';
import { digestOf, STATEMENT_FILE, statementOf } from './provenance.ts';
import { ReleaseError } from './release-error.ts';
import { sbomOf } from './sbom.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const NATIVE = `node_modules/${NATIVE_PACKAGE}`;

/**
 * Environment variables that would change the output of the compiler, linker, tar or gzip without appearing in the
 * provenance.
 */
const TOOL_SETTINGS = /^(CC|CXX|LINK|(C|CXX|CPP|LD)FLAGS|GYP_\w+|TAR_OPTIONS|GZIP|POSIXLY_CORRECT)$/;

/**
 * @param directory an absolute path, created atomically
 * @returns the names of the release's files
 * @throws ReleaseError
 */
export async function makeRelease(directory: string): Promise<readonly string[]> {
  if (process.platform !== 'linux')
    throw new ReleaseError('BUILD_FAILED', 'the package can only be built on Linux');
  if (existsSync(directory))
    throw new ReleaseError(
      'DIRECTORY_TAKEN',
      `${directory} already exists: move it, or name another directory`,
    );
  const { commit, seconds } = committedSource();
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
  const top = `lastmile-${version}`;
  const platform = `linux-${process.arch}`;
  const archive = `${top}-${platform}.tar.gz`;
  const sbom = `${top}-${platform}.cdx.json`;

  mkdirSync(dirname(directory), { recursive: true });
  const scratch = mkdtempSync(`${directory}.`);
  try {
    const tree = join(scratch, top);
    const made = join(scratch, 'made');
    mkdirSync(made);
    const source = join(scratch, 'source');
    installSource(source);
    const bundled = await buildTree(source, tree, commit, 'g++');
    cpSync(join(source, NATIVE), join(tree, NATIVE), { recursive: true });
    run('tar', [
      ...['--create', '--format=gnu', '--sort=name', '--hard-dereference', `--mtime=@${seconds}`],
      ...['--owner=0', '--group=0', '--numeric-owner', '--mode=a-st,u+rw,go=rX'],
      // Not Node's zlib, whose output depends on the processor.
      ...['--use-compress-program=gzip --no-name', '--file', join(made, archive), '-C', scratch, top],
    ]);
    const write = (name: string, document: object): void =>
      writeFileSync(join(made, name), `${JSON.stringify(document, null, 2)}\n`);
    write(sbom, sbomOf(source, [...bundled, NATIVE], { sha256: digestOf(join(made, archive)), seconds }));
    write(
      STATEMENT_FILE,
      statementOf(made, [archive, sbom], {
        commit,
        platform,
        inputs: { 'package-lock.json': join(ROOT, 'package-lock.json'), node: process.execPath },
        tools: Object.fromEntries(
          ['node', 'g++', 'ld', 'tar', 'gzip'].map((tool) => [
            tool,
            run(tool, ['--version']).split('\n')[0]!,
          ]),
        ),
      }),
    );
    renameSync(made, directory);
    return [archive, sbom, STATEMENT_FILE];
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

/** Requires a clean clone, because the provenance would attribute any other content to the commit. */
function committedSource(): { readonly commit: string; readonly seconds: number } {
  if (!existsSync(join(ROOT, '.git')))
    throw new ReleaseError(
      'SOURCE_UNUSABLE',
      `${ROOT} is not a git clone: a package is built from a commit, so use \`git clone\``,
    );
  const changes = run('git', ['status', '--porcelain', '--untracked-files=normal']);
  // The build would also include files that git ignores.
  const ignored = run('git', [
    ...['ls-files', '--others', '--ignored', '--exclude-standard', '--directory', '--'],
    ...['broker', 'policy', 'hsm-adapters', 'deploy'],
  ]).replaceAll(/^.*node_modules\/\n/gm, '');
  if (changes + ignored !== '')
    throw new ReleaseError(
      'SOURCE_UNUSABLE',
      `the clone differs from its commit; commit this, or use a fresh clone:\n${(changes + ignored).trimEnd()}`,
    );
  const [commit = '', seconds] = run('git', ['log', '-1', '--no-show-signature', '--format=%H %ct']).split(
    ' ',
  );
  return { commit, seconds: Number(seconds) };
}

/** Copies the commit and installs its dependencies afresh, so that npm checks each against the lockfile's digest. */
function installSource(place: string): void {
  run('git', ['checkout-index', '--all', `--prefix=${place}/`]);
  const options = [
    '--include=dev',
    '--omit=optional',
    '--ignore-scripts',
    '--no-bin-links',
    '--prefer-offline',
  ];
  run('npm', ['ci', ...options], place);
  run(process.execPath, ['deploy/launcher/addon.cjs', place]);
}

function run(command: string, args: readonly string[], cwd: string = ROOT): string {
  const kept = Object.entries(process.env).filter(([name]) => !TOOL_SETTINGS.test(name));
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    env: { ...Object.fromEntries(kept), LC_ALL: 'C' },
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  if (status === 0) return stdout;
  const why = error?.message ?? `${stdout}${stderr}`.trimEnd();
  throw new ReleaseError('BUILD_FAILED', `\`${[command, ...args].join(' ')}\` failed:\n${why}`, error);
}
