/** A stand-in for systemd's $NOTIFY_SOCKET: a Unix datagram socket, which Python can create and Node cannot. */

import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

const PROGRAM = `
import socket, sys
listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
listener.bind(sys.argv[1])
print("bound", flush=True)
while True:
    said = listener.recv(4096).decode().replace("\\n", " ")
    if said != "BARRIER=1": print(said, flush=True)`;

interface NotifySocket extends Disposable {
  /** Returns the assignments of the next datagram, with spaces between them. */
  next(): Promise<string>;
  /** Returns the datagrams up to and including the first that matches. */
  until(pattern: RegExp): Promise<readonly string[]>;
}

export async function notifySocket(path: string): Promise<NotifySocket> {
  const python = spawn('python3', ['-c', PROGRAM, path], { stdio: ['ignore', 'pipe', 'inherit'] });
  const lines = createInterface({ input: python.stdout })[Symbol.asyncIterator]();
  const next = async (): Promise<string> => String((await lines.next()).value);
  await next();
  const until = async (pattern: RegExp): Promise<readonly string[]> => {
    const received: string[] = [];
    for (let line = await lines.next(); line.done !== true; line = await lines.next()) {
      received.push(line.value);
      if (pattern.test(line.value)) return received;
    }
    throw new Error(`no notification matched ${pattern}: ${received.join(', ')}`);
  };
  return { next, until, [Symbol.dispose]: () => void python.kill() };
}
