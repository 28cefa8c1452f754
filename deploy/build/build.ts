/** Builds the tree that is deployed: bundled programs, the files that they read, and the documentation. */

import { cpSync, globSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { compilesC23, ensureShim } from '../launcher/addon.cjs';
import { REQUIRED_NODE, requireNode } from '../launcher/node.cjs';
import { writeSbom } from '../release/sbom.ts';
import { bundle, COMMAND_DIRECTORY } from './bundle.ts';
import { COMMAND_HEADER } from './command-header.ts';
import { licences } from './licences.ts';

/** Checks the version before anything that an old Node cannot parse. */
const MAIN = `${COMMAND_HEADER}
${requireNode}
requireNode('${REQUIRED_NODE}');
await import('./${relative('broker', COMMAND_DIRECTORY)}/main.js');
`;

/**
 * @param source a source tree with its node_modules
 * @param out an empty or missing directory; pkcs11js must be resolvable from it at run time
 * @param commit reported by `lastmile version`
 * @param options `compiler` overrides `CXX`; `hasAgent` adds lastmile-agent and lastmile-gpg in `agent/`
 * @returns the directories of the bundled packages, relative to `source`
 */
export async function buildTree(
  source: string,
  out: string,
  commit: string | undefined,
  { compiler, hasAgent = false }: { readonly compiler?: string; readonly hasAgent?: boolean } = {},
): Promise<readonly string[]> {
  const read = (path: string): string => readFileSync(join(source, path), 'utf8');
  const { name, version, description, license, type, engines, dependencies, files } = JSON.parse(
    read('package.json'),
  );
  const manifest = {
    ...{ name, version, description, license, type, gitHead: commit },
    ...{ engines, bin: { lastmile: 'broker/main.js' }, dependencies },
    exports: {},
  };
  mkdirSync(out, { recursive: true });
  // First, because it marks the directory as a build even if the rest fails.
  writeFileSync(join(out, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);

  const modules = await bundle(realpathSync(source), out, hasAgent);
  const packages = [
    ...new Set(modules.flatMap((id) => /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id) ?? [])),
  ];
  writeFileSync(join(out, 'broker/main.js'), MAIN, { mode: 0o755 });
  // The npm package serves every platform, so it omits the add-ons, and `npm pack` needs no compiler.
  if (process.env['npm_lifecycle_event'] !== 'prepare' || compilesC23(compiler)) ensureShim(out, compiler);
  mkdirSync(join(out, 'native'), { recursive: true });
  writeFileSync(join(out, 'native/.npmignore'), '*\n');
  writeFileSync(join(out, 'THIRD-PARTY-LICENSES'), licences(packages));

  // The same documents and deployment files as the npm package, so that links work in both.
  const documents = (files as string[]).filter((pattern) => pattern !== 'dist' && !pattern.startsWith('!'));
  const patterns = [
    ...documents,
    'LICENSE',
    'package-lock.json',
    'broker/api/approver-pages/pages/*.{html,css}',
  ];
  for (const path of globSync(patterns, { cwd: source, exclude: ['**/node_modules'] }))
    cpSync(join(source, path), join(out, path), {
      recursive: true,
      filter: (from) => !['node_modules', '.vitepress'].includes(basename(from)),
    });
  // The lockfile's paths, even if node_modules is a link to another tree.
  const installed = realpathSync(join(source, 'node_modules'));
  const bundled = packages.map((directory) => join('node_modules', relative(installed, directory)));
  writeSbom(source, bundled, out);
  return bundled;
}
