/** Runs a Node program in namespaces whose only name server never answers. It needs root. */

import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

/** With these options, a lookup takes minutes. */
const RESOLV_CONF = 'nameserver 127.0.0.1\noptions timeout:30 attempts:5\n';
const SET_UP = 'ip link set lo up; mount --bind silent-resolv.conf /etc/resolv.conf; exec "$@"';
const QUERIED = 'the name server got a query';

export async function runWithSilentResolver(args: readonly string[], cwd: string, env: NodeJS.ProcessEnv) {
  writeFileSync(join(cwd, 'silent-resolv.conf'), RESOLV_CONF);
  const command = ['sh', '-ec', SET_UP, 'sh', process.execPath, import.meta.filename, ...args];
  const child = spawn('unshare', ['--net', '--mount', ...command], { cwd, env });
  const [err, [code]] = await Promise.all([text(child.stderr), once(child, 'exit')]);
  return { code, err, wasQueried: err.includes(QUERIED) };
}

if (import.meta.main) {
  const server = createSocket('udp4').once('message', () => process.stderr.write(`${QUERIED}\n`));
  await once(server.bind(53, '127.0.0.1'), 'listening');
  const program = spawn(process.execPath, process.argv.slice(2), { stdio: 'inherit' });
  [process.exitCode] = await once(program, 'exit');
  server.close();
}
