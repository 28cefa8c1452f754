/** Serves a protocol on a unix socket that only the agent's user, or one group, can open. */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, lstatSync, mkdirSync, unlinkSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { dirname } from 'node:path';
import { type Agent, describeError } from './agent.ts';
import type { Service } from './service.ts';
import { type OptionSpec, UsageError } from './settings.ts';

export const SOCKET_OPTIONS: readonly OptionSpec[] = [
  { name: 'socket-group', value: 'GROUP', help: 'let this group use the sockets: mode 0660 instead of 0600' },
  { name: 'max-connections', value: 'N', default: '256', help: 'connections per socket' },
];

/** The size of `sun_path` on macOS, less its NUL. Node would silently truncate a longer path. */
const MAX_PATH_BYTES = 103;

/** Starts the service. @returns a function that stops it and removes the socket */
export async function serve(service: Service, agent: Agent, path: string): Promise<() => void> {
  if (Buffer.byteLength(path) > MAX_PATH_BYTES)
    throw new UsageError(
      `the socket path ${path} is longer than ${MAX_PATH_BYTES} bytes: choose a shorter one`,
    );
  const group = agent.settings.text('socket-group');
  const connections = new Set<Socket>();
  const server = createServer((socket) => {
    connections.add(socket);
    socket.on('error', () => socket.destroy()).on('close', () => connections.delete(socket));
    handler.accept(socket);
  });
  server.maxConnections = agent.settings.count('max-connections');
  server.on('drop', () => agent.log(`${service.name}: refused a connection: --max-connections is reached`));
  const handler = await service.start(agent);
  const stop = (): void => {
    server.close();
    for (const socket of connections) socket.destroy();
    handler.close?.();
  };
  try {
    if (mkdirSync(dirname(path), { recursive: true, mode: 0o711 }) === undefined) await removeStale(path);
    // `listen` binds synchronously, so the socket never has a wider mode.
    const umask = process.umask(0o177);
    server.listen(path);
    process.umask(umask);
    await once(server, 'listening');
    if (group !== undefined) share(path, group);
  } catch (error) {
    stop();
    throw error;
  }
  server.on('error', (error) => agent.log(`${service.name}: ${describeError(error)}`));
  return stop;
}

/** Removes a socket that a killed agent left behind, but never another file or a socket in use. */
async function removeStale(path: string): Promise<void> {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return;
  if (!stats.isSocket()) throw new UsageError(`${path} exists and is not a socket: choose another path`);
  const probe = connect(path);
  const code = await once(probe, 'connect').then(
    () => probe.destroy(),
    (error: NodeJS.ErrnoException) => error.code,
  );
  if (code !== 'ECONNREFUSED')
    throw new UsageError(`${path} is in use: stop its program, or choose another path`);
  unlinkSync(path);
}

/** Node cannot look up a group's name, and `chgrp` also knows groups from a directory service. */
function share(path: string, group: string): void {
  try {
    execFileSync('chgrp', ['--', group, path], { stdio: 'pipe' });
  } catch {
    throw new UsageError(
      `--socket-group: the group \`${group}\` does not exist, or this user is not a member`,
    );
  }
  chmodSync(path, 0o660);
}
