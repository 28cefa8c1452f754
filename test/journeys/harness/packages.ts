/** Builds the broker's release archive and the client's npm package from the working tree, and installs both. */

import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { done } from '../../with-tools/deploy/own-root.ts';
import { REPOSITORY, sharedRelease } from '../../with-tools/deploy/releases.ts';

/** Returns the directory with the packages' commands. The first caller of a run installs them, and the others wait. */
export async function installedCommands(): Promise<string> {
  // To skip the build while you edit only a journey, name a directory that outlives the run.
  const prefix = process.env['LASTMILE_JOURNEY_PREFIX'] ?? join(process.env['RUN_CACHE']!, 'installed');
  mkdirSync(prefix, { recursive: true });
  await done(['flock', prefix, process.execPath, import.meta.filename, prefix], process.env);
  return join(prefix, 'bin');
}

async function installBroker(directory: string): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const unpack = 'tar -xzf "$0"/*.tar.gz --strip-components=1';
  await done(['sh', '-c', unpack, await sharedRelease()], process.env, directory);
}

async function installClient(directory: string): Promise<void> {
  mkdirSync(directory, { recursive: true });
  await done([process.execPath, 'deploy/pack-client.ts', directory], process.env, REPOSITORY);
  const install =
    'npm install --prefer-offline --ignore-scripts --prefix . --no-audit ./lastmile-client-*.tgz';
  await done(['sh', '-c', install], process.env, directory);
}

if (import.meta.main) {
  const at = (path: string): string => join(process.argv[2]!, path);
  if (!existsSync(at('bin'))) {
    await Promise.all([installBroker(at('broker')), installClient(at('client'))]);
    mkdirSync(at('bin'));
    symlinkSync(at('broker/broker/main.js'), at('bin/lastmile'));
    for (const name of ['lastmile-agent', 'lastmile-gpg'])
      symlinkSync(at(`client/node_modules/.bin/${name}`), at(`bin/${name}`));
  }
}
