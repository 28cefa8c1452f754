/**
 * The test container's entry point: creates a development instance, runs it, and exposes it on one port for application
 * tests.
 *
 * TLS connections to that port are forwarded to the workload listener on loopback. Plain HTTP serves `GET /readyz` and
 * `GET /clients/NAME`, which returns an identity **including its private key**. With a single port, one URL is enough
 * however a CI system maps it. The port opens only when setup is complete. The `broker` and `softhsm` images do not
 * include this file.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer, type IncomingMessage } from 'node:http';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream';
import { parseArgs } from 'node:util';

/** The image passes no options. They let Lastmile's own tests run this file outside a container. */
const { values: options } = parseArgs({
  options: {
    root: { type: 'string', default: '/' },
    host: { type: 'string' },
    port: { type: 'string', default: '7440' },
    'workloads-port': { type: 'string', default: '7443' },
  },
  allowPositionals: true,
});

const PORT = Number(options.port);
const WORKLOADS = { host: '127.0.0.1', port: Number(options['workloads-port']) };
/** Matches the image's LASTMILE_INSTANCE. It is not read from there, because the directory is deleted at each start. */
const INSTANCE = join(options.root, 'tmp/lastmile');
const MOUNTED = join(options.root, 'etc/lastmile');
const POLICY = join(MOUNTED, 'policy.yaml');
const SETUP = join(MOUNTED, 'setup.sh');
/** The content type of a TLS handshake record (RFC 8446, 5.1). No HTTP request starts with this byte. */
const TLS_HANDSHAKE = 22;

/**
 * GitLab passes a job's variables to its services. Those with our prefix describe the job's own client, and would point
 * the commands at another instance or profile.
 */
const ENVIRONMENT = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('LASTMILE_'))),
  LASTMILE_INSTANCE: INSTANCE,
  // In seconds. A shared runner can be slow to generate a key.
  LASTMILE_TIMEOUT: '100',
};

function say(text: string): void {
  process.stderr.write(`lastmile-test: ${text}\n`);
}

function fail(why: string): never {
  say(why);
  broker?.kill('SIGTERM');
  process.exit(1);
}

function start(program: string, args: readonly string[], stdout: 'inherit' | 'pipe'): ChildProcess {
  return spawn(program, args, { env: ENVIRONMENT, stdio: ['ignore', stdout, 'inherit'] });
}

async function run(failure: string, program: string, ...args: readonly string[]): Promise<void> {
  const [code] = await once(start(program, args, 'inherit'), 'exit');
  if (code !== 0) fail(failure);
}

/** Fails on unrecognised mounted files. Ignoring one would silently run the tests under the wrong policy. */
function rejectUnusedFiles(): void {
  let names: readonly string[];
  try {
    names = readdirSync(MOUNTED);
  } catch (error) {
    fail(
      `user id ${process.getuid?.()} cannot read ${MOUNTED} (${error}): run \`chmod -R a+rX\` on the mounted directory`,
    );
  }
  // A mounted ConfigMap adds its own entries, which start with a dot.
  const unused = names.filter(
    (name) => !name.startsWith('.') && ![POLICY, SETUP].includes(join(MOUNTED, name)),
  );
  if (unused.length > 0)
    fail(`${MOUNTED} has ${unused.join(', ')}, which would not be used: only policy.yaml and setup.sh are`);
}

/** Returns the body of `GET /clients/NAME`, or undefined if there is no such client. */
function clientOf(name: string, target: string): object | undefined {
  const file = join(INSTANCE, 'client', `${name}.json`);
  if (!existsSync(file)) return undefined;
  const profile = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>;
  const pem = (member: string): string => readFileSync(join(INSTANCE, profile[member]!), 'utf8');
  return {
    target,
    brokerId: profile['brokerId'],
    brokerDnsName: profile['brokerDnsName'],
    certificate: pem('certificate'),
    key: pem('key'),
    trustBundle: pem('trustBundle'),
  };
}

function responseFor({
  method,
  url = '',
  headers: { host },
}: IncomingMessage): readonly [status: number, text: string] {
  if (url === '/readyz') return [200, 'ready'];
  const [, name] = /^\/clients\/(\w[\w.-]*)$/.exec(url) ?? [];
  if (method !== 'GET' || name === undefined || host === undefined)
    return [404, 'not found: use GET /clients/NAME or GET /readyz'];
  // The broker shares this request's address. The Host header omits port 80, and gRPC would default to 443.
  const client = clientOf(name, /:\d+$/.test(host) ? host : `${host}:80`);
  if (client !== undefined) return [200, JSON.stringify(client)];
  return [
    404,
    `there is no client ${name}: \`lastmile client add ${name} --spiffe-id ID\` in ${SETUP} creates it`,
  ];
}

const http = createHttpServer((request, response) => {
  const [status, text] = responseFor(request);
  response.writeHead(status, { 'content-type': text.startsWith('{') ? 'application/json' : 'text/plain' });
  response.end(`${text}\n`);
});

function admit(socket: Socket): void {
  socket.on('error', () => socket.destroy());
  socket.once('data', (first: Buffer) => {
    socket.pause().unshift(first);
    if (first[0] === TLS_HANDSHAKE) {
      pipeline(socket, connect({ ...WORKLOADS, noDelay: true }), socket, () => socket.destroy());
      return;
    }
    http.emit('connection', socket);
    socket.resume();
  });
}

let broker: ChildProcess | undefined;
for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  // Let the broker shut down cleanly; this process exits with it. If it has not started, exit immediately.
  process.on(signal, () => broker?.kill('SIGTERM') ?? process.exit(0));
}

rejectUnusedFiles();
for (const path of [INSTANCE, `${INSTANCE}.unfinished`]) rmSync(path, { recursive: true, force: true });
await run(
  'could not create the instance; if the root file system is read-only, add `--tmpfs /tmp`',
  'lastmile',
  'init',
  ...['--workloads-port', `${WORKLOADS.port}`, '--control-port', `${WORKLOADS.port + 1}`],
);
if (existsSync(POLICY)) {
  await run(`${POLICY} is refused; the reason is above`, 'lastmile', 'policy', 'check', POLICY);
  writeFileSync(join(INSTANCE, 'policy.yaml'), readFileSync(POLICY));
}
broker = start('lastmile', ['serve'], 'pipe').once('exit', (code) => process.exit(code ?? 1));
await once(createInterface({ input: broker.stdout! }), 'line');
if (existsSync(SETUP)) await run(`${SETUP} has failed; the reason is above`, 'sh', '-e', SETUP);
await once(createServer({ noDelay: true }, admit).listen(PORT, options.host), 'listening');
say(`ready on port ${PORT}. This port serves private keys without authentication: for tests only`);
