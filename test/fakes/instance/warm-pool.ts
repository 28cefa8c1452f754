/**
 * Keeps the warm processes (warm-host.ts) of a test run, and lends each to one connection at a time.
 *
 * Each message is a line of JSON. The borrower sends a `LoanRequest`, and gets a `Loan` and later the exit code.
 * It answers whether the process may be reused. In every other case, the process is killed before the connection closes.
 */

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, truncateSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

/** Node's options for a broker that lives for seconds: they trade memory and peak speed for a cheaper start. */
export const QUICK_START = [
  `--require=${join(import.meta.dirname, 'quick-start.cjs')}`,
  '--min-semi-space-size=16',
  '--initial-old-space-size=128',
  '--no-parallel-scavenge',
  '--no-turbofan',
];

/** Each takes a few hundred MiB. */
const MAX_IDLE = 6;

export interface LoanRequest {
  readonly args: readonly string[];
  /** The ids of processes that must not run this command. */
  readonly avoid: readonly number[];
}

export interface Loan {
  /** The process id. */
  readonly hostId: number;
  /** The file that receives stdout and stderr. Relayed output could arrive after the response that follows it. */
  readonly log: string;
}

interface Host {
  readonly child: ChildProcess;
  readonly log: string;
  readonly exited: Promise<number | null>;
}

export const poolSocket = (directory: string): string => join(directory, 'warm.sock');

/** Wraps either end of a connection. `receive` resolves to undefined once it has closed. */
export function messagesOn(socket: Socket) {
  const reader = createInterface({ input: socket }).on('error', () => reader.close());
  const lines = reader[Symbol.asyncIterator]();
  socket.on('error', () => reader.close());
  return {
    send: (message: unknown): void => void socket.write(`${JSON.stringify(message)}\n`),
    async receive<Message>(): Promise<Message | undefined> {
      const line = await lines.next().catch(() => undefined);
      return line?.value === undefined ? undefined : JSON.parse(line.value);
    },
  };
}

/** Serves on a socket in `directory`. Returns a function that ends every process. */
export async function startWarmPool(directory: string, program: string): Promise<() => Promise<void>> {
  const hosts: Host[] = [];
  const idle = new Set<Host>();

  function startHost(): Host {
    const log = join(directory, `warm-${hosts.length}.log`);
    const descriptor = openSync(log, 'a', 0o600);
    const child = fork(join(import.meta.dirname, 'warm-host.ts'), [program], {
      execArgv: QUICK_START,
      stdio: ['ignore', descriptor, descriptor, 'ipc'],
    });
    closeSync(descriptor);
    const exited = new Promise<number | null>((resolve) => child.once('close', resolve));
    const host = { child, log, exited };
    child.on('error', () => child.kill('SIGKILL')).once('exit', () => idle.delete(host));
    hosts.push(host);
    return host;
  }

  async function lend(socket: Socket): Promise<void> {
    const borrower = messagesOn(socket);
    const request = await borrower.receive<LoanRequest>();
    if (request === undefined) return;
    const host = [...idle].findLast(({ child }) => !request.avoid.includes(child.pid ?? 0)) ?? startHost();
    idle.delete(host);
    const { child, log, exited } = host;
    truncateSync(log);
    child.send(request.args);
    borrower.send({ hostId: child.pid, log });
    const stopped = new Promise((resolve) => child.once('message', () => resolve(0)));
    void Promise.race([stopped, exited]).then(borrower.send);
    const isReusable = await borrower.receive<boolean>();
    if (isReusable && child.connected && idle.size < MAX_IDLE) idle.add(host);
    else await kill(host);
  }

  const server = createServer((socket) => void lend(socket).finally(() => socket.end()));
  await once(server.listen(poolSocket(directory)).unref(), 'listening');
  return async () => {
    server.close();
    await Promise.all(hosts.map(kill));
  };
}

function kill({ child, exited }: Host): Promise<unknown> {
  child.kill('SIGKILL');
  return exited;
}
