/** Bundles the programs of a source tree. Loading a few files instead of a thousand modules is most of a fast start. */

import { dirname, join, relative } from 'node:path';
import { build, type OutputOptions, type Plugin } from 'rolldown';
import { CACHED_BUNDLE } from '../../broker/cli/code-cache/cached-bundle.ts';
import { NATIVE_PACKAGE, ROLES } from '../../hsm-adapters/processes/role-code.ts';
import { restoreCommandHeader } from './command-header.ts';

/**
 * The output directory of the `lastmile` command. It is split into chunks, so that each command loads only its own
 * code.
 */
export const COMMAND_DIRECTORY = 'broker/bundle';

/** Child processes, threads and browser scripts. Each becomes one file at its source's path, so that a read grant can name exactly it. */
const SINGLE_FILES = [
  ...ROLES.map(({ program }) => program),
  'broker/server/policy/reader-thread',
  'broker/server/process/digest-thread',
  'broker/common/crypto/verifier-thread',
  'broker/state/cluster/vacuum-thread',
  'broker/cli/code-cache/fill-cache',
  'broker/cli/commands/demo/demo-client',
  'broker/cli/commands/demo/tour/tour-client',
  'hsm-adapters/pkcs11/doctor/token-init',
  'broker/api/approver-pages/pages/approvals',
  'broker/api/approver-pages/pages/enrol',
];

/** @returns the paths of all bundled modules */
export async function bundle(source: string, out: string, hasAgent: boolean): Promise<readonly string[]> {
  const one = bundleProgram.bind(undefined, source, out);
  const modules = await Promise.all([
    one('broker/main', COMMAND_DIRECTORY, {}),
    // The commands again, as CommonJS, because Node gives access to the cached code only of scripts.
    one('broker/cli/command-process', CACHED_BUNDLE, {
      format: 'cjs',
      entryFileNames: '[name].cjs',
      chunkFileNames: '[name]-[hash].cjs',
      dynamicImportInCjs: false,
      strict: true,
      comments: false,
    }),
    ...SINGLE_FILES.map((entry) => one(entry, dirname(entry), { codeSplitting: false })),
    // Outside broker/, so that the build digest, which a cluster compares, is the same with and without the agent.
    hasAgent ? one(['broker/client/agent/main', 'broker/client/agent/gpg'], 'agent', {}) : [],
  ]);
  return modules.flat();
}

/** Bundles entry points into `directory` under `out`, and returns the paths of its modules. */
export async function bundleProgram(
  source: string,
  out: string,
  entry: string | readonly string[],
  directory: string,
  options: OutputOptions,
): Promise<string[]> {
  const { output } = await build({
    cwd: source,
    input: [entry].flat().map((path) => `${path}.ts`),
    platform: 'node',
    // pg loads the other two only on request, or in a Cloudflare worker.
    external: [NATIVE_PACKAGE, 'pg-native', 'pg-cloudflare'],
    // Resolve packages as Node does. Their `module` builds are not the code that the tests run.
    resolve: { mainFields: ['main'] },
    plugins: [sourceUrls(source, directory), commandHeaders()],
    logLevel: 'warn',
    checks: { pluginTimings: false, ineffectiveDynamicImport: false },
    output: { dir: join(out, directory), format: 'esm', comments: { jsdoc: false }, ...options },
  });
  return output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []));
}

/** Keeps `import.meta.url` pointing at each module's source path, from which it locates data files and programs. */
function sourceUrls(source: string, directory: string): Plugin {
  return {
    name: 'source-urls',
    transform: {
      filter: { id: /\.ts$/, code: 'import.meta.url' },
      handler: (code, id) => {
        const path = relative(join(source, directory), id).replace(/\.ts$/, '.js');
        return code.replaceAll('import.meta.url', `new URL(${JSON.stringify(path)}, import.meta.url).href`);
      },
    },
  };
}

function commandHeaders(): Plugin {
  return {
    name: 'command-headers',
    generateBundle(_options, files) {
      for (const file of Object.values(files)) {
        if (file.type === 'chunk' && file.isEntry) file.code = restoreCommandHeader(file.code);
      }
    },
  };
}
