/** Packs the working tree as an npm package, and installs it under a private global prefix. */

import { existsSync, unlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { done } from '../../with-tools/deploy/own-root.ts';
import { cloneInto } from '../../with-tools/deploy/releases.ts';

/** Runs `install` beside the tarball, and returns the directory with `lastmile`. */
export async function installGlobally(install: string): Promise<string> {
  const prefix = join(process.env['LASTMILE_JOURNEY_PREFIX'] ?? process.env['RUN_CACHE']!, 'global');
  const [bin, clone] = [join(prefix, 'bin'), join(prefix, 'clone')];
  if (existsSync(bin)) return bin;
  const env = {
    ...process.env,
    npm_config_prefix: prefix,
    npm_config_prefer_offline: 'true',
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false',
    // Otherwise node-gyp downloads Node's headers.
    npm_config_nodedir: resolve(process.execPath, '../..'),
  };
  const run = (command: string) => done(['sh', '-ec', `umask 022; ${command}`], env, clone);
  cloneInto(clone);
  // This replaces the `prepare` script, whose `npm ci` could empty the linked node_modules.
  await run('node deploy/build/main.ts');
  unlinkSync(join(clone, 'node_modules'));
  await run('npm pkg delete scripts.prepare; npm pack');
  await run(install);
  return bin;
}
