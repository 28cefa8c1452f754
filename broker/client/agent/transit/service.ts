/** Serves the Vault Transit subset over HTTP, one request per connection. */

import { createServer, type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Service } from '../core/service.ts';
import { UsageError } from '../core/settings.ts';
import { Refusal } from './parameters.ts';
import { PORT_OPTIONS, TransitPort } from './port.ts';
import { Router } from './router.ts';
import { ROUTE_OPTIONS } from './routes.ts';

/** Fits the broker's largest message, 1 MiB, in base64. */
const MAX_BODY_BYTES = 1536 * 1024;
/** Node's parser rejects Vault's method LIST, so it is given this method of the same length. */
const LIST_STAND_IN = 'LINK';

export const TRANSIT: Service = {
  name: 'transit',
  summary: 'Serve the Vault Transit API, for cosign, sops, the Vault CLI and JSON clients',
  options: [
    { name: 'alias', value: 'NAME=KEY', multiple: true, help: 'another name for a key, without slashes' },
    { name: 'read-timeout', value: 'DURATION', default: '10s', help: 'time to receive a Transit request' },
    ...PORT_OPTIONS,
    ...ROUTE_OPTIONS,
  ],
  // The socket ignores the token. Without one, clients would fail or send the user's real token.
  variables: (socket) => ({
    VAULT_ADDR: `unix://${socket}`,
    VAULT_AGENT_ADDR: `unix://${socket}`,
    VAULT_TOKEN: 'unused',
    // The Vault CLI gives up after 60 s, which would end a wait for approval. The agent has its own deadlines.
    VAULT_CLIENT_TIMEOUT: process.env['VAULT_CLIENT_TIMEOUT'] || '168h',
    LASTMILE_TRANSIT_SOCKET: socket,
  }),
  start(agent, path) {
    const router = new Router(agent);
    const port = TransitPort.open(agent.settings, path);
    // sops would store Lastmile's ciphertext for a recipient in Vault whose key has the name of an alias.
    if (port === undefined && agent.settings.text('alias') && /^http/.test(process.env['VAULT_ADDR'] ?? '')) {
      throw new UsageError(
        '--alias would also answer for the Vault at VAULT_ADDR: unset it, or give --transit-port',
      );
    }
    const onPort = new WeakSet<Duplex>();
    const timeoutMs = Math.min(agent.settings.durationMs('read-timeout'), 2 ** 31 - 1);
    /** Node enforces its own request timeouts only on a server that listens. */
    const timers = new WeakMap<Duplex, NodeJS.Timeout>();
    const busy = new WeakSet<Duplex>();
    const reply = (socket: Duplex, status: number, content: object): void => {
      if (!socket.writable) return;
      clearTimeout(timers.get(socket));
      const body = `${JSON.stringify(content)}\n`;
      const headers = `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close`;
      socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${headers}\r\n\r\n${body}`);
      timers.set(
        socket,
        setTimeout(() => socket.destroy(), timeoutMs),
      );
    };
    const refuse = (socket: Duplex, status: number, message: string): void => {
      if (!socket.writable) return;
      agent.log(`transit: ${message}`);
      reply(socket, status, { errors: [message] });
    };
    const server = createServer({ requireHostHeader: false }, async (request) => {
      const { socket } = request;
      if (!socket.writable) return void socket.destroy();
      if (busy.has(socket))
        return refuse(socket, 400, 'pipelining is not supported: send one request per connection');
      busy.add(socket);
      const refusal = onPort.has(socket) ? port!.check(request) : undefined;
      if (refusal !== undefined) {
        request.resume();
        return refuse(socket, refusal.status, refusal.message);
      }
      const gone = new AbortController();
      socket.once('close', () => gone.abort()).once('finish', () => gone.abort());
      const body = await readBody(request).catch((error: Error) => error);
      if (body instanceof Error)
        return refuse(socket, body instanceof Refusal ? body.status : 400, body.message);
      // A request that was already refused, for example as too slow, must not use a key.
      if (!socket.writable) return;
      clearTimeout(timers.get(socket));
      if (request.method === LIST_STAND_IN) request.method = 'LIST';
      // Failures log the path, and some of Vault's paths contain the token.
      if (port !== undefined) request.url = port.redact(request.url!);
      reply(socket, ...(await router.answer(request, body, gone.signal)));
    });
    server.on('clientError', (error: NodeJS.ErrnoException, socket) =>
      refuse(
        socket,
        error.code === 'HPE_HEADER_OVERFLOW' ? 431 : 400,
        `the HTTP request is malformed or truncated (${error.code})`,
      ),
    );
    return {
      port,
      accept(socket, isOnPort) {
        if (isOnPort) onPort.add(socket);
        timers.set(
          socket,
          setTimeout(
            () => refuse(socket, 408, 'the request was not complete within --read-timeout'),
            timeoutMs,
          ),
        );
        socket.once('close', () => clearTimeout(timers.get(socket)));
        socket.once('data', (first: Buffer) => {
          if (first.toString('latin1', 0, 5) === 'LIST ') first.write(LIST_STAND_IN);
          socket.pause().unshift(first);
          server.emit('connection', socket);
          socket.resume();
        });
      },
    };
  },
};

/** Discards the excess of an oversized body, because a client that is still writing would not read the error. */
async function readBody(request: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of request) {
    length += chunk.length;
    if (length <= MAX_BODY_BYTES) chunks.push(chunk);
  }
  if (length <= MAX_BODY_BYTES) return Buffer.concat(chunks);
  throw new Refusal(
    'the body is over 1.5 MiB: split a batch, sign a digest with `prehashed`, or encrypt with a data key',
    413,
  );
}
