/** Loopback ports at which a connection attempt hangs, and the kernel's view of a client's sockets to them. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';

export interface DeadEnd extends AsyncDisposable {
  readonly port: number;
  /** The inodes of the sockets to this port that a client still holds, whether connecting, open or half closed. */
  clientSockets(): string[];
}

function socketsTo(port: number): { inode: string; localPort: number }[] {
  const portOf = (address: string) => Number.parseInt(address.split(':')[1], 16);
  // Java connects from IPv6 sockets.
  return ['tcp', 'tcp6']
    .flatMap((table) => readFileSync(`/proc/net/${table}`, 'utf8').trim().split('\n').slice(1))
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => portOf(fields[2]) === port && fields[9] !== '0')
    .map((fields) => ({ inode: fields[9], localPort: portOf(fields[1]) }));
}

/** A TCP load balancer whose backend hangs: it accepts connections, and neither reads nor closes them. */
export class HangingBalancer implements DeadEnd {
  readonly #server = createServer({ pauseOnConnect: true, allowHalfOpen: true }, (near) => this.#join(near));
  readonly #sockets = new Set<Socket>();
  #backend: number | undefined;

  static async start(): Promise<HangingBalancer> {
    const balancer = new HangingBalancer();
    await once(balancer.#server.listen(0, '127.0.0.1'), 'listening');
    return balancer;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  clientSockets(): string[] {
    return socketsTo(this.port).map(({ inode }) => inode);
  }

  nextConnection(): Promise<unknown> {
    return once(this.#server, 'connection');
  }

  /** Forwards new connections to this port. Those that hang stay as they are. */
  forwardTo(port: number): void {
    this.#backend = port;
  }

  /** Makes open and new connections hang. Not even a client's close gets an answer. */
  hang(): void {
    this.#backend = undefined;
    for (const socket of this.#sockets) socket.unpipe().pause();
  }

  #join(near: Socket): void {
    this.#sockets.add(near.on('error', () => undefined));
    if (this.#backend === undefined) return;
    const far = connect(this.#backend, '127.0.0.1').on('error', () => near.destroy());
    this.#sockets.add(far);
    near.pipe(far).pipe(near);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await once(this.#server.close(), 'close');
  }
}

const NEVER_ACCEPTS = `
  const { parentPort } = require('node:worker_threads');
  const server = require('node:net').createServer().listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
    parentPort.postMessage(server.address().port);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });`;

/** Linux drops each SYN to a listener whose queue is full, as a firewall or a lost zone does. */
export async function droppingPort(): Promise<DeadEnd> {
  const listener = new Worker(NEVER_ACCEPTS, { eval: true });
  const [port] = await once(listener, 'message');
  // The queue holds one more than its backlog.
  const queued = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')];
  await Promise.all(queued.map((socket) => once(socket, 'connect')));
  return {
    port,
    clientSockets: () =>
      socketsTo(port)
        .filter(({ localPort }) => !queued.some((socket) => socket.localPort === localPort))
        .map(({ inode }) => inode),
    async [Symbol.asyncDispose]() {
      for (const socket of queued) socket.destroy();
      await listener.terminate();
    },
  };
}

/** For `it.each`. */
export const DEAD_ENDS: readonly (readonly [string, () => Promise<DeadEnd>])[] = [
  ['accepts but never answers', HangingBalancer.start],
  ['drops packets', droppingPort],
];
