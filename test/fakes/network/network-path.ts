/** A breakable proxy from one client to some loopback ports. It runs in the test's event loop. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export class NetworkPath {
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();
  /** The sockets to the ports, from which responses come. */
  readonly #far = new WeakSet<Socket>();
  readonly #forgotten = new WeakSet<Socket>();
  #state: 'whole' | 'cut' | 'black hole' = 'whole';
  /** Delays the traffic in each direction, and keeps its order. */
  delayMs = 0;

  /** @param localAddress the loopback address from which the ports see the client connect */
  static async to(ports: readonly number[], localAddress = '127.0.0.1'): Promise<NetworkPath> {
    const path = new NetworkPath();
    for (const port of ports) {
      const server = createServer({ noDelay: true }, (near) => path.#join(near, port, localAddress));
      path.#servers.push(server.listen(0, '127.0.0.1'));
      await once(server, 'listening');
    }
    return path;
  }

  /** Where the client connects, in the order of the ports that they lead to. */
  get ports(): readonly number[] {
    return this.#servers.map((server) => (server.address() as AddressInfo).port);
  }

  /** Closes existing connections, and new ones immediately. */
  cut(): void {
    this.#state = 'cut';
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Drops all traffic silently. */
  blackHole(): void {
    this.#state = 'black hole';
  }

  /** Silently drops the traffic of existing connections, as a NAT does that has forgotten them. New ones work. */
  forget(): void {
    for (const socket of this.#sockets) this.#forgotten.add(socket);
  }

  /**
   * Silently drops only the responses on existing connections. Returns a function that closes those connections,
   * and keeps any that the client has opened since.
   */
  loseResponses(): () => void {
    for (const socket of this.#sockets) if (this.#far.has(socket)) this.#forgotten.add(socket);
    const lossy = [...this.#sockets];
    return () => {
      for (const socket of lossy) socket.destroy();
    };
  }

  /** Closes connections that may have lost bytes, and accepts new ones. */
  mend(): void {
    if (this.#state !== 'whole') this.cut();
    this.#state = 'whole';
  }

  #join(near: Socket, port: number, localAddress: string): void {
    if (this.#state === 'cut') return void near.destroy();
    const far = connect({ port, host: '127.0.0.1', localAddress, noDelay: true });
    this.#far.add(far);
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      this.#sockets.add(from);
      const inOrder = this.#delayLine();
      from.on('data', (bytes) => {
        if (this.#state === 'whole' && !this.#forgotten.has(from)) inOrder(() => to.write(bytes));
      });
      from.on('error', () => from.destroy());
      from.on('close', () => {
        this.#sockets.delete(from);
        if (this.#state === 'whole' && !this.#forgotten.has(from)) inOrder(() => to.end());
      });
    }
  }

  #delayLine(): (step: () => unknown) => void {
    let queue: Promise<unknown> | undefined;
    return (step) => {
      if (queue === undefined && this.delayMs === 0) step();
      else queue = Promise.all([queue, sleep(this.delayMs)]).then(step);
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.cut();
    await Promise.all(this.#servers.map((server) => once(server.close(), 'close')));
  }
}
