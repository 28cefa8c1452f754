/** Adds what makes a build self-contained: Node, the library that Node needs and a minimal host lacks, and the commands. */

import { appendFileSync, chmodSync, copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NODE_PACKAGE, type NodePackage } from './pinned-node.ts';
import { digestOf } from './provenance.ts';
import { run } from './run.ts';
import type { Component } from './sbom.ts';
import { GCC_VERSION } from './toolchain.ts';

export const COMMANDS = ['lastmile', 'lastmile-agent', 'lastmile-gpg'];

const NODE = 'runtime/bin/node';
const LIBATOMIC = 'runtime/lib/libatomic.so.1';
const LIBATOMIC_LICENCE = 'GPL-3.0-or-later WITH GCC-exception-3.1';
const GCC_SOURCE = `https://gcc.gnu.org/pub/gcc/releases/gcc-${GCC_VERSION}/gcc-${GCC_VERSION}.tar.xz`;

/** Writes `runtime/` and `bin/` into `tree`, adds their licences, and returns their SBOM components. */
export async function addRuntime(
  source: string,
  tree: string,
  node: NodePackage,
  toolchain: string,
): Promise<readonly Component[]> {
  for (const directory of ['bin', 'runtime/bin', 'runtime/lib']) {
    mkdirSync(join(tree, directory), { recursive: true });
  }
  for (const name of COMMANDS) {
    copyFileSync(join(source, 'deploy/release/command.sh'), join(tree, 'bin', name));
    chmodSync(join(tree, 'bin', name), 0o755);
  }
  copyFileSync(join(toolchain, 'lib/libatomic.so.1'), join(tree, LIBATOMIC));
  // Child processes get no LD_LIBRARY_PATH. A RUNPATH applies only to Node's own libraries, not to a vendor's module.
  // libstdc++ stays the host's: a process loads only one, and a module may need a newer one than Node does.
  const patch = ['--set-rpath', '$ORIGIN/../lib', '--output', join(tree, NODE)];
  await run(join(toolchain, 'bin/patchelf'), [...patch, join(node.directory, 'bin/node')]);
  chmodSync(join(tree, NODE), 0o755);

  const gcc = (file: string): string =>
    readFileSync(join(toolchain, 'share/licenses/gcc-libs', file), 'utf8');
  const licences = [
    `\n== node ${node.version} (MIT)\n`,
    readFileSync(join(node.directory, 'LICENSE'), 'utf8'),
    `== libatomic ${GCC_VERSION} (${LIBATOMIC_LICENCE})\n`,
    `Source: ${GCC_SOURCE}, as built by conda-forge for its package libgcc.\n`,
    gcc('RUNTIME.LIBRARY.EXCEPTION'),
    gcc('COPYING3'),
  ];
  appendFileSync(join(tree, 'THIRD-PARTY-LICENSES'), licences.join('\n'));

  const file = (path: string) => ({
    'bom-ref': path,
    hashes: [{ alg: 'SHA-256', content: digestOf(join(tree, path)) }],
  });
  const upstream = {
    type: 'application',
    name: NODE_PACKAGE,
    version: node.version,
    purl: `pkg:npm/${NODE_PACKAGE}@${node.version}`,
    hashes: [{ alg: 'SHA-512', content: node.sha512 }],
  };
  return [
    {
      type: 'platform',
      ...file(NODE),
      name: 'node',
      version: node.version,
      licenses: [{ expression: 'MIT' }],
      purl: `pkg:generic/node@${node.version}`,
      cpe: `cpe:2.3:a:nodejs:node.js:${node.version}:*:*:*:-:*:*:*`,
      pedigree: { ancestors: [upstream], notes: 'Only the RUNPATH differs.' },
      components: await builtInLibraries(join(tree, NODE)),
    },
    {
      type: 'library',
      ...file(LIBATOMIC),
      name: 'libatomic',
      version: GCC_VERSION,
      licenses: [{ expression: LIBATOMIC_LICENCE }],
      purl: `pkg:conda/libgcc@${GCC_VERSION}?channel=conda-forge`,
      externalReferences: [{ type: 'source-distribution', url: GCC_SOURCE }],
    },
  ];
}

/** Lists OpenSSL, V8, SQLite and the other libraries inside Node. Node's licence file covers them. */
async function builtInLibraries(node: string): Promise<readonly object[]> {
  const versions: Record<string, string> = JSON.parse(
    await run(node, ['-p', 'JSON.stringify(process.versions)']),
  );
  return Object.entries(versions)
    .filter(([name, version]) => version !== '' && !['node', 'modules', 'napi'].includes(name))
    .map(([name, version]) => ({ type: 'library', name, version }));
}
