/** Moves a development instance's listeners to the next free ports if the configured ones are in use. */

import { createServer } from 'node:net';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { decodeForEditing } from '../../../base/decode.ts';
import { formatAddress } from '../../../common/config/values.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { readBytes } from '../../../common/text/read-file.ts';
import { loadConfig } from '../../../server/config/config.ts';
import {
  DEFAULT_CONTROL_PORT,
  DEFAULT_PAGES_PORT,
  DEFAULT_WORKLOADS_PORT,
} from '../../../server/dev/instance.ts';
import { openState } from '../../../state/open-state.ts';

const LAST_PORT = 65_535;

interface Move {
  readonly from: string;
  readonly to: string;
}

/**
 * Saves the ports in lastmile.yaml, because clients store the address. Also replaces a stored port 0.
 * @throws StateError if a running broker of this instance is using the ports
 */
export async function assignFreePorts(configPath: string): Promise<readonly Move[]> {
  const { listen, state } = loadConfig(configPath);
  const listeners = [
    { path: ['workloads'], ...listen.workloads, standard: DEFAULT_WORKLOADS_PORT },
    { path: ['control'], ...listen.control, standard: DEFAULT_CONTROL_PORT },
    // With `public_port`, something else forwards to this port.
    ...(listen.pages === undefined || listen.pages.publicPort !== undefined
      ? []
      : [{ path: ['pages', 'address'], ...listen.pages.address, standard: DEFAULT_PAGES_PORT }]),
  ].map((listener) => ({ ...listener, to: listener.port || listener.standard }));
  const pages = listen.pages?.publicPort === undefined ? undefined : listen.pages.address.port;
  const fixed = [pages, listen.publication?.address.port, listen.metrics?.port];
  for (const listener of listeners) {
    const others = listeners.filter((other) => other !== listener).map(({ to }) => to);
    listener.to = await nextFreePort(listener.host, listener.to, [...others, ...fixed]);
  }
  const moved = listeners.filter(({ port, to }) => port !== to);
  if (moved.length === 0) return [];
  (await openState(state)).close();
  const bytes = await readBytes(configPath);
  let text = decodeForEditing(bytes, configPath);
  const moves: Move[] = [];
  for (const { path, host, port, to } of moved) {
    const before = text;
    text = withPort(text, path, port, to);
    // A default address is not in the file, so it cannot be changed.
    if (port !== 0 && text !== before)
      moves.push({ from: formatAddress({ host, port }), to: formatAddress({ host, port: to }) });
  }
  // A concurrent edit wins. Broker startup reports any port conflict that remains.
  if (!(await replaceFile(configPath, text, { expected: bytes }))) return [];
  return moves;
}

/** Replaces only the port number, which preserves the user's comments and formatting. */
function withPort(text: string, path: readonly string[], from: number, to: number): string {
  const parsed = parseYamlSource(text);
  if (!parsed.ok) throw new Error('lastmile.yaml no longer parses');
  const { line, column } = parsed.source.issue(['listen', ...path], '');
  const lines = text.split(/(?<=\n|\r(?!\n))/);
  const found = lines[line - 1] ?? '';
  lines[line - 1] = found.slice(0, column - 1) + found.slice(column - 1).replace(`:${from}`, `:${to}`);
  return lines.join('');
}

async function nextFreePort(
  host: string,
  first: number,
  others: readonly (number | undefined)[],
): Promise<number> {
  for (let port = first; port <= LAST_PORT; port++)
    if (!others.includes(port) && (await isFree(host, port))) return port;
  return first;
}

/** False only for EADDRINUSE. The broker reports other errors itself when it tries to listen. */
function isFree(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code !== 'EADDRINUSE'));
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(true)));
  });
}
