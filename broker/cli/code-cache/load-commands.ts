/** Loads the CLI from V8's code cache where that is safe. */

import { existsSync, statSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { join } from 'node:path';
import type * as Commands from '../command-process.ts';
import { CacheDirectory } from './cache-directory.ts';
import { CACHED_BUNDLE, CachedBundle, ROOT } from './cached-bundle.ts';

/** These run a broker or its children. The recorded software digest does not cover cached code. */
const UNCACHED = ['serve', 'demo', 'init', 'doctor', 'restore'];

/** Returns the function that runs a command line. */
export async function loadCommands(args: readonly string[]): Promise<typeof Commands.runAsProcess> {
  const verb = args.find((word) => !word.startsWith('-')) ?? '';
  const mayCache = !UNCACHED.includes(verb);
  if (mayCache && existsSync(join(ROOT, CACHED_BUNDLE))) {
    const commands = new CachedBundle(ROOT).require('./command-process.cjs') as typeof Commands;
    return commands.runAsProcess;
  }
  if (mayCache) cacheSources();
  return (await import('../command-process.ts')).runAsProcess;
}

/** A clone has no bundle. Node's own cache also keeps the result of stripping types, and compares each file's checksum. */
function cacheSources(): void {
  const cache = CacheDirectory.open(join(ROOT, 'node_modules/.lastmile-code-cache'), statSync(ROOT).uid);
  if (cache?.isWritable !== true) return;
  // Node creates a subdirectory now. Nobody else may write it, and an upgrade's check of the tree must be able to list it.
  const umask = process.umask(0o022);
  enableCompileCache(cache.path);
  process.umask(umask);
}
