/**
 * Builds a commit's packages, SBOM and provenance reproducibly. The output depends only on the commit and the
 * tools that the provenance names, and not on the directory, user, umask or clock.
 */

import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NATIVE_PACKAGE } from '../../hsm-adapters/processes/role-code.ts';
import { buildTree } from '../build/build.ts';
import { CLIENT_BUILDERS } from './clients.ts';
import { type Format, PACKERS, pack } from './formats.ts';
import { fetchNode } from './pinned-node.ts';
import { digestOf, STATEMENT_FILE, statementOf } from './provenance.ts';
import { ReleaseError } from './release-error.ts';
import { clearToolSettings, requireTools, run, together } from './run.ts';
import { addRuntime } from './runtime.ts';
import { sbomOf, writeSbom } from './sbom.ts';
import { createScratch, removeAbandonedScratch } from './scratch.ts';
import { COMPILER, installToolchain, toolchainDigests } from './toolchain.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const NATIVE = `node_modules/${NATIVE_PACKAGE}`;
const CACHE = resolve(process.env['LASTMILE_CACHE'] ?? join(ROOT, 'node_modules/.cache/lastmile'));

const git = (...args: string[]): Promise<string> => run('git', args, { cwd: ROOT });

/**
 * @param directory an absolute path, created atomically
 * @param extras the packages to build beside the tarball
 * @param hasClients whether to build the client libraries
 * @param onStep receives each step as it begins
 * @returns the names of the release's files
 * @throws ReleaseError
 */
export async function makeRelease(
  directory: string,
  extras: readonly Format[],
  hasClients: boolean,
  onStep: (step: string) => void,
): Promise<readonly string[]> {
  if (process.platform !== 'linux')
    throw new ReleaseError('BUILD_FAILED', 'the package can only be built on Linux');
  if (existsSync(directory))
    throw new ReleaseError(
      'DIRECTORY_TAKEN',
      `${directory} already exists: move it, or name another directory`,
    );
  removeAbandonedScratch(dirname(directory));
  clearToolSettings();
  requireTools({
    git: 'install git',
    micromamba: 'it fetches the compiler for glibc 2.28; see https://mamba.readthedocs.io',
    ...(extras.includes('deb') && { 'dpkg-deb': 'install dpkg, or pass --no-deb' }),
    ...(extras.includes('rpm') && { rpmbuild: 'install rpm (Debian) or rpm-build (RHEL), or pass --no-rpm' }),
    ...(hasClients && {
      mvn: 'install Maven 3.10 and JDK 25, or pass --no-clients',
      javac: 'install JDK 25, or pass --no-clients',
      python3: 'install Python 3.14 or later with pip, or pass --no-clients',
    }),
  });
  const { commit, seconds } = await committedSource();
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
  const platform = `linux-${process.arch}`;
  const formats: Format[] = ['tar.gz', ...extras];

  const scratch = createScratch(dirname(directory));
  try {
    const source = join(scratch, 'source');
    const tree = join(scratch, 'tree');
    const made = join(scratch, 'made');
    mkdirSync(made);
    onStep('fetching the compiler, Node and the npm packages');
    const [toolchain, node] = await together([
      installToolchain(CACHE),
      fetchNode(scratch),
      installSource(source),
    ]);
    if (hasClients) onStep('building the client libraries');
    const builders = hasClients ? Object.values(CLIENT_BUILDERS) : [];
    // These run before the toolchain is on the PATH. Its programs are only for the add-ons.
    const clients = await together(
      builders.map((build) => build({ source: ROOT, version, seconds, destination: made })),
    );
    onStep('compiling the PKCS#11 add-on');
    process.env['PATH'] = `${join(toolchain, 'bin')}${delimiter}${process.env['PATH']}`;
    await run(process.execPath, ['deploy/launcher/addon.cjs', source], {
      cwd: source,
      env: { CXX: COMPILER },
    });
    onStep('building the broker and the agent');
    const included = [
      ...(await buildTree(source, tree, commit, { compiler: COMPILER, hasAgent: true })),
      NATIVE,
    ];
    cpSync(join(source, NATIVE), join(tree, NATIVE), { recursive: true });
    const runtime = await addRuntime(source, tree, node, toolchain);
    writeSbom(source, included, tree, runtime);
    const packages = await pack({ tree, version, seconds, scratch, level: 6, onStep }, formats, made);

    onStep('writing the SBOM and the provenance');
    const write = (name: string, document: object): void =>
      writeFileSync(join(made, name), `${JSON.stringify(document, null, 2)}\n`);
    const sbom = `lastmile-${version}-${platform}.cdx.json`;
    const archive = { sha256: digestOf(join(made, `lastmile-${version}-${platform}.tar.gz`)), seconds };
    write(sbom, sbomOf(source, included, { archive, runtime }));
    const inputs = {
      'package-lock.json': digestOf(join(ROOT, 'package-lock.json')),
      node: digestOf(join(node.directory, 'bin/node')),
      ...toolchainDigests(toolchain),
    };
    const tools = await versionsOf([
      'node',
      COMPILER,
      'gzip',
      ...formats.map((format) => PACKERS[format]),
      ...(hasClients ? ['npm', 'javac', 'python3'] : []),
    ]);
    const files = [...packages, sbom, ...clients.flat()];
    write(STATEMENT_FILE, statementOf(made, files, { commit, platform, inputs, tools }));
    renameSync(made, directory);
    return [...files, STATEMENT_FILE];
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

async function versionsOf(tools: readonly string[]): Promise<Record<string, string>> {
  const versions: Record<string, string> = {};
  for (const tool of tools) versions[tool] = (await run(tool, ['--version'])).replace(/\n.*/s, '');
  return versions;
}

/** Requires a clean clone, because the provenance would attribute any other content to the commit. */
async function committedSource(): Promise<{ readonly commit: string; readonly seconds: number }> {
  if (!existsSync(join(ROOT, '.git')))
    throw new ReleaseError(
      'SOURCE_UNUSABLE',
      `${ROOT} is not a git clone: a package is built from a commit, so use \`git clone\``,
    );
  const changes = await git('status', '--porcelain', '--untracked-files=normal');
  // The build would also include files that git ignores.
  const others = await git(
    ...['ls-files', '--others', '--ignored', '--exclude-standard', '--directory', '--'],
    ...['broker', 'policy', 'hsm-adapters', 'deploy'],
  );
  const ignored = others.replaceAll(/^.*node_modules\/\n/gm, '');
  if (changes + ignored !== '')
    throw new ReleaseError(
      'SOURCE_UNUSABLE',
      `the clone differs from its commit; commit this, or use a fresh clone:\n${(changes + ignored).trimEnd()}`,
    );
  const head = await git('log', '-1', '--no-show-signature', '--format=%H %ct');
  const [commit = '', seconds] = head.split(' ');
  return { commit, seconds: Number(seconds) };
}

/** Copies the commit and installs its dependencies afresh, so that npm checks each against the lockfile's digest. */
async function installSource(place: string): Promise<void> {
  await git('checkout-index', '--all', `--prefix=${place}/`);
  const options = [
    '--include=dev',
    '--omit=optional',
    '--ignore-scripts',
    '--no-bin-links',
    '--prefer-offline',
  ];
  await run('npm', ['ci', ...options], { cwd: place });
}
