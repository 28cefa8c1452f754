/** vitest's `globalSetup`: a directory that the tests of one run share, for a build of this tree and instances to copy. */

import { chmodSync, cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { CACHED_BUNDLE } from '../../../broker/cli/code-cache/cached-bundle.ts';
import { sourceCommit } from '../../../broker/common/telemetry/version.ts';
import { buildTree } from '../../../deploy/build/build.ts';
import { bundleProgram, COMMAND_DIRECTORY } from '../../../deploy/build/bundle.ts';
import { ensureShim } from '../../../deploy/launcher/addon.cjs';
import { startWarmPool } from '../instance/warm-pool.ts';
import { buildKillSafeSoftHsm } from '../modules/kill-safe-softhsm.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

export async function setup(): Promise<() => void | Promise<void>> {
  // Called for each project of the run.
  if (process.env['RUN_CACHE'] !== undefined) return () => undefined;
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'lastmile-run-')));
  // Some tests run the build as another user.
  chmodSync(directory, 0o711);
  process.env['RUN_CACHE'] = directory;
  ensureShim(ROOT);
  await buildTree(ROOT, join(directory, 'build'), sourceCommit());
  buildKillSafeSoftHsm(directory);
  await bundleAgent(join(directory, 'agent'));
  cpSync(join(ROOT, 'node_modules/pkcs11js'), join(directory, 'node_modules/pkcs11js'), { recursive: true });
  const remove = (): void => rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  // Benchmarks must measure what users run.
  if (process.env['VITEST'] === undefined) return remove;
  // Commands, agents and demos reuse each other's compiled code.
  process.env['NODE_COMPILE_CACHE'] = join(directory, 'compiled');
  const stopPool = await startWarmPool(directory, join(directory, 'build/broker/main.js'));
  return () => stopPool().finally(remove);
}

/** Bundles `lastmile-agent` into a tree of its own, because the broker's build does not ship it. */
async function bundleAgent(out: string): Promise<void> {
  await bundleProgram(ROOT, out, 'broker/client/agent/main', 'broker/client/agent', {});
  cpSync(join(ROOT, 'broker/client/package.json'), join(out, 'broker/package.json'));
  symlinkSync('../../build/broker/proto', join(out, 'broker/proto'));
  const main = join(out, 'broker/client/agent/main.js');
  chmodSync(main, 0o755);
  mkdirSync(join(out, 'bin'));
  symlinkSync(main, join(out, 'bin/lastmile-agent'));
}

/** Bundles a test's own entry point into a copy of the run's build, where it starts several times faster. */
export async function bundled(entry: string): Promise<string> {
  const cache = process.env['RUN_CACHE']!;
  const out = mkdtempSync(join(cache, 'program-'));
  chmodSync(out, 0o755);
  cpSync(join(cache, 'build'), out, { recursive: true });
  // Otherwise its commands would not run the entry point's modules.
  rmSync(join(out, CACHED_BUNDLE), { recursive: true });
  await bundleProgram(ROOT, out, entry, COMMAND_DIRECTORY, { entryFileNames: 'main.js' });
  return join(out, 'broker/main.js');
}
