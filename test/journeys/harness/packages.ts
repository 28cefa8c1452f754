/** Builds the release and the client's npm package from the working tree, and installs each when it is first needed. */

import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { done } from '../../with-tools/deploy/own-root.ts';
import { REPOSITORY, unpackRelease } from '../../with-tools/deploy/releases.ts';

const INSTALLERS = { release: unpackRelease, client: installClient, source: linkSource };

/** Returns the directory with the release's commands. */
export async function installedCommands(): Promise<string> {
  // For a quick run while you edit a client library.
  const name = process.env['LASTMILE_JOURNEY_SOURCE'] === '1' ? 'source' : 'release';
  return join(await installed(name), 'bin');
}

/** Returns the file that Node runs for a command. A release's commands are shell scripts, and npm's are not. */
export function scriptOf(bin: string, command: 'lastmile' | 'lastmile-agent'): string {
  if (!existsSync(join(bin, '../runtime/bin/node'))) return join(bin, command);
  return join(bin, command === 'lastmile' ? '../broker/main.js' : '../agent/main.js');
}

/** Returns a node_modules directory that has `lastmile-client`. */
export async function installedSdk(): Promise<string> {
  return join(await installed('client'), 'node_modules');
}

/** The first caller of a run installs the package, and the others wait. */
async function installed(name: keyof typeof INSTALLERS): Promise<string> {
  // To skip the build while you edit only a journey, name a directory that outlives the run.
  const prefix = process.env['LASTMILE_JOURNEY_PREFIX'] ?? join(process.env['RUN_CACHE']!, 'installed');
  const directory = join(prefix, name);
  mkdirSync(directory, { recursive: true });
  await done(['flock', directory, process.execPath, import.meta.filename, name, directory], process.env);
  return directory;
}

async function linkSource(directory: string): Promise<void> {
  mkdirSync(join(directory, 'bin'));
  symlinkSync(join(REPOSITORY, 'broker/main.ts'), join(directory, 'bin/lastmile'));
  symlinkSync(join(REPOSITORY, 'broker/client/agent/main.ts'), join(directory, 'bin/lastmile-agent'));
}

async function installClient(directory: string): Promise<void> {
  await done([process.execPath, 'deploy/pack-client.ts', directory], process.env, REPOSITORY);
  const install =
    'npm install --prefer-offline --ignore-scripts --prefix . --no-audit ./lastmile-client-*.tgz';
  await done(['sh', '-c', install], process.env, directory);
}

if (import.meta.main) {
  const [name, directory] = process.argv.slice(2) as [keyof typeof INSTALLERS, string];
  if (!existsSync(`${directory}.complete`)) {
    await INSTALLERS[name](directory);
    writeFileSync(`${directory}.complete`, '');
  }
}
