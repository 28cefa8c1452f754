/** Vite plugins that start the product's threads and child processes from the run's build. */

import { join, relative } from 'node:path';
import type { Plugin } from 'vitest/config';

const ROOT = join(import.meta.dirname, '../../..');

/**
 * Makes these modules find their programs in the run's build (test/fakes/runner/run-cache.ts). From the sources, every thread and
 * child process would strip types and load hundreds of files again. A run of only unit tests has no build.
 */
function startingFromBuild(modules: RegExp, condition = 'true'): Plugin {
  return {
    name: `starting-from-build:${modules.source}`,
    transform(code, id) {
      if (!modules.test(id)) return undefined;
      const built = `/build/${relative(ROOT, id).replace(/\.ts$/, '.js')}`;
      // The module decides when it runs, because vitest caches this transform across runs.
      const url = `(process.env.RUN_CACHE && ${condition} ? 'file://' + process.env.RUN_CACHE + '${built}' : import.meta.url)`;
      return code.replaceAll('import.meta.url', url);
    },
  };
}

export const THREADS = startingFromBuild(
  /\/broker\/(server\/(policy\/reader|process\/running-program)|common\/crypto\/verifier-thread-handle)\.ts$/,
);
/** A project opts in through its environment. With its own plugins, it would transform every source again. */
export const CHILDREN = startingFromBuild(
  /\/hsm-adapters\/processes\/(isolation|role-code)\.ts$/,
  `process.env.CHILDREN_FROM === 'build'`,
);
