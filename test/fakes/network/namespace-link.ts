/**
 * Routes to a loopback port through a veth pair and a network namespace. While the link is down the kernel drops
 * packets silently, and it retransmits when the link is back. Needs root.
 * The namespace belongs to a child that exits when its stdin closes, which also removes the pair and its route.
 */

import { execFile, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const PORT = 5432;

export interface NamespaceLink extends AsyncDisposable {
  /** `address:port`, within 127.0.0.0/8. */
  readonly target: string;
  set(state: 'up' | 'down'): Promise<void>;
}

function relay(to: () => Socket): Server {
  return createServer({ noDelay: true }, (near) => {
    const far = to();
    for (const [from, other] of [
      [near, far],
      [far, near],
    ] as const)
      from.on('error', () => other.destroy()).pipe(other);
  });
}

export async function namespaceLink(port: number): Promise<NamespaceLink> {
  await using opened = new AsyncDisposableStack();
  const directory = opened.adopt(await mkdtemp(join(tmpdir(), 'link-')), (made) =>
    rm(made, { recursive: true }),
  );
  // A Unix socket leads back out of the namespace.
  const socket = join(directory, 'back');
  const back = relay(() => connect({ port, host: '127.0.0.1', noDelay: true })).listen(socket);
  opened.defer(() => void back.close());
  const child = spawn('unshare', ['--net', process.execPath, import.meta.filename, socket], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const ended = once(child, 'exit');
  opened.defer(async () => {
    child.stdin.end();
    await ended;
  });
  await Promise.race([
    once(child.stdout, 'data'),
    ended.then(() => Promise.reject(new Error('no namespace'))),
  ]);

  const run = (line: string) => promisify(execFile)('sh', ['-ec', line]);
  const inside = (line: string) => run(`nsenter --target ${child.pid} --net sh -ec '${line}'`);
  const network = `127.${randomInt(64, 128)}.${randomInt(256)}`;
  const name = `lm${child.pid}`;
  await run(`ip link add ${name} type veth peer name far netns ${child.pid}`);
  await writeFile(`/proc/sys/net/ipv4/conf/${name}/route_localnet`, '1');
  await inside(
    `echo 1 > /proc/sys/net/ipv4/conf/far/route_localnet; ip address add ${network}.2/30 dev far scope link; ip link set far up`,
  );
  // Use the `local` table, which is consulted first and claims all of 127.0.0.0/8.
  await run(`ip address add ${network}.1/32 dev ${name} scope link; ip link set ${name} up
    ip route add unicast ${network}.2/32 dev ${name} src ${network}.1 table local`);
  const closing = opened.move();
  return {
    target: `${network}.2:${PORT}`,
    set: async (state) => void (await inside(`ip link set far ${state}`)),
    [Symbol.asyncDispose]: () => closing.disposeAsync(),
  };
}

if (import.meta.main) {
  relay(() => connect(process.argv[2]!)).listen(PORT, '0.0.0.0', () => process.stdout.write('listening\n'));
  process.stdin.on('close', () => process.exit()).resume();
}
