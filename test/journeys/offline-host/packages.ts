/** Builds the packages of earlier releases, and installs npm packages for a host that has no network or compiler. */

import { existsSync, globSync, mkdirSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { CACHE } from '../../counterparts/support.ts';
import { done } from '../../with-tools/deploy/own-root.ts';
import { cloneInto, REPOSITORY } from '../../with-tools/deploy/releases.ts';

const BUILD = {
  deb: 'npm run package -- --no-rpm; mv release/*.deb .',
  tgz: 'npm pack',
};

function shell(script: string, cwd: string, variables: Record<string, string>): Promise<string> {
  const env = {
    ...process.env,
    ...variables,
    LASTMILE_CACHE: CACHE,
    npm_config_prefer_offline: 'true',
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false',
    // Otherwise node-gyp downloads Node's headers.
    npm_config_nodedir: resolve(process.execPath, '../..'),
  };
  return done(['sh', '-ec', `umask 022\n${script}`], env, cwd);
}

/** Returns a cached package of a release, built with that release's own dependencies and Node. */
export async function releasedPackage(commit: string, format: keyof typeof BUILD): Promise<string> {
  const cached = join(CACHE, `released/${commit}-${process.arch}.${format}`);
  if (existsSync(cached)) return cached;
  mkdirSync(dirname(cached), { recursive: true });
  // Node runs no TypeScript below node_modules, where the cache is by default.
  using clone = mkdtempDisposableSync(join(tmpdir(), 'lastmile-released-'));
  const script = `git clone -q --shared --no-checkout "$repository" .
    git checkout -q ${commit}
    ${BUILD[format]}
    cp lastmile-*.${format} "$cached.part"
    mv "$cached.part" "$cached"`;
  await shell(script, clone.path, { repository: REPOSITORY, cached });
  return cached;
}

/** Packs the working tree in `directory`. It drops the `prepare` script, whose `npm ci` could empty the linked node_modules. */
export async function npmPackage(directory: string): Promise<string> {
  cloneInto(directory);
  await shell(
    'node deploy/build/main.ts; rm node_modules; npm pkg delete scripts.prepare; npm pack',
    directory,
    {},
  );
  return globSync(join(directory, '*.tgz'))[0]!;
}

/** Puts Node and npm in `prefix`, a host's /usr/local. */
export async function installNpm(prefix: string): Promise<void> {
  const script = `npm install -g npm@11.19.1
    cp "$node" bin/node
    cp -L "$(g++ -print-file-name=libatomic.so.1)" lib/`;
  await shell(script, prefix, { npm_config_prefix: prefix, node: process.execPath });
}

/** Runs `npm install -g` for `prefix` on this machine, and compiles the add-ons. */
export async function npmInstall(prefix: string, file: string): Promise<void> {
  const script = 'npm install -g "$file"; node lib/node_modules/lastmile/deploy/launcher/addon.cjs';
  await shell(script, prefix, { npm_config_prefix: prefix, file });
}
