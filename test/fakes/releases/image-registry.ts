/** Runs Debian's image registry on loopback, and names the tools that fill it. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { start } from '../../with-tools/deploy/own-root.ts';
import { freePort } from '../network/free-port.ts';

export const REGISTRY = {
  what: join(import.meta.dirname, '../../../node_modules/.registry/usr/bin/docker-registry'),
  from: 'bash deploy/bootstrap.sh --tools',
};
/** The conda-forge package of the registry client. */
export const ORAS = 'oras=1.2.3';
export const BUILD_IMAGE = join(import.meta.dirname, 'build-image.sh');

/** @param network a command prefix that enters a network namespace */
export async function startRegistry(directory: string, network: readonly string[] = []) {
  const port = await freePort();
  const config = join(directory, 'registry.json');
  const storage = { filesystem: { rootdirectory: join(directory, 'registry') } };
  writeFileSync(config, JSON.stringify({ version: '0.1', storage, http: { addr: `127.0.0.1:${port}` } }));
  // From version 3 on, the registry exports traces by default.
  const env = { PATH: process.env['PATH'], OTEL_TRACES_EXPORTER: 'none' };
  const server = start([...network, 'setpriv', '--pdeathsig=KILL', REGISTRY.what, 'serve', config], env);
  await server.says(/listening on/);
  return {
    // oras uses plain HTTP for this host name.
    repository: `localhost:${port}/acme/app`,
    async [Symbol.asyncDispose]() {
      server.child.kill();
      await server.ended;
    },
  };
}
