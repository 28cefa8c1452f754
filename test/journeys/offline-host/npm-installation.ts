/** Builds what `npm install -g` of release 0.4.0 left in /usr/local, with Node, npm and the compiled add-ons. */

import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { CACHE } from '../../counterparts/support.ts';
import { done } from '../../with-tools/deploy/own-root.ts';
import { REPOSITORY } from '../../with-tools/deploy/releases.ts';

const RELEASE_0_4_0 = '94853043';

/** The package's `prepare` script is dropped, because its `npm ci` could empty the linked node_modules. */
const SCRIPT = `
umask 022
git -C "$repository" archive ${RELEASE_0_4_0} | tar -x
ln -s "$repository/node_modules" node_modules
node deploy/build/main.ts
rm node_modules
npm pkg delete scripts.prepare
npm pack
npm install -g ./lastmile-*.tgz npm@11.19.1
cd "$npm_config_prefix"
node lib/node_modules/lastmile/deploy/launcher/addon.cjs
cp "$node" bin/node
cp -L "$(g++ -print-file-name=libatomic.so.1)" lib/
`;

/** Returns the directory to copy to /usr/local. */
export async function npmInstallation(): Promise<string> {
  const cached = join(CACHE, `npm-installation/${RELEASE_0_4_0}-${process.version}-${process.arch}`);
  if (existsSync(cached)) return cached;
  mkdirSync(dirname(cached), { recursive: true });
  const scratch = mkdtempSync(`${cached}.`);
  // Node runs no TypeScript below node_modules, where the cache is by default.
  const clone = mkdtempSync(join(tmpdir(), 'lastmile-0.4.0-'));
  try {
    const env = {
      ...process.env,
      repository: REPOSITORY,
      node: process.execPath,
      npm_config_prefix: join(scratch, 'prefix'),
      npm_config_prefer_offline: 'true',
      npm_config_audit: 'false',
      npm_config_update_notifier: 'false',
      // Otherwise node-gyp downloads Node's headers.
      npm_config_nodedir: resolve(process.execPath, '../..'),
    };
    await done(['sh', '-ec', SCRIPT], env, clone);
    renameSync(env.npm_config_prefix, cached);
  } finally {
    rmSync(scratch, { recursive: true });
    rmSync(clone, { recursive: true });
  }
  return cached;
}
