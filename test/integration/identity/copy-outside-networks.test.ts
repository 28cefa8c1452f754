/** A copy of a credential outside its workload's networks, against a real broker and its gateway. */

import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { type ClientHttp2Session, connect } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { status } from '@grpc/grpc-js';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { parse, stringify } from 'yaml';
import { codec } from '../../../broker/proto/codec.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, readProfile } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const HOME = '127.0.0.1';
const ELSEWHERE = '127.0.0.9';
const BALANCER = '127.0.0.5';
/** A sixteenth of each is two. */
const LIMITS = { max_requests_per_workload: 32, max_connections: 32 };

let instance: RunningInstance;
const type = (line: string) =>
  typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);

/** Ties the rules that `isTied` selects, and frees the others. */
async function tieTo(address: string, isTied = (_id: string) => true): Promise<void> {
  const file = join(instance.directory, 'policy.yaml');
  const policy = parse(await readFile(file, 'utf8'));
  for (const rule of policy.rules) rule.networks = isTied(rule.id) ? [`${address}/32`] : undefined;
  await writeFile(file, stringify(policy));
  expect(await type('policy reload')).toMatchObject({ code: 0 });
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) =>
      editYaml({ directory }, (yaml) => {
        yaml.set('limits', LIMITS);
        yaml.setIn(['listen', 'gateways'], 1);
        yaml.setIn(['listen', 'balancers'], [BALANCER]);
      }),
  });
});
afterAll(() => instance.stop());
beforeEach(() => tieTo(HOME));

/** Connects with the workload's certificate, directly or through the balancer. */
async function dial(from: string, isBalanced = false): Promise<ClientHttp2Session> {
  const profile = readProfile(instance, 'payments');
  const [ca, cert, key] = await Promise.all(
    [profile.trustBundle, profile.certificate, profile.key].map((path) =>
      readFile(join(instance.directory, path)),
    ),
  );
  const port = Number(profile.target.split(':').at(-1));
  const socket = connectTcp({ host: HOME, port, localAddress: isBalanced ? BALANCER : from });
  await once(socket, 'connect');
  if (isBalanced) socket.write(proxyHeader(from));
  const tls = { socket, ca, cert, key, servername: profile.brokerDnsName, ALPNProtocols: ['h2'] };
  const session = connect(`https://${profile.target}`, { createConnection: () => connectTls(tls) });
  session.on('error', () => session.destroy());
  onTestFinished(() => session.destroy());
  await once(session, 'connect');
  return session;
}

function proxyHeader(client: string): Buffer {
  const addresses = [client, HOME].flatMap((address) => address.split('.').map(Number));
  const start = Buffer.from('0d0a0d0a000d0a515549540a2111000c', 'hex');
  return Buffer.concat([start, Buffer.from([...addresses, 4, 0, 4, 0])]);
}

/** Announces a message of `bytes`. Without `message` the call then stays idle. Resolves to its gRPC status. */
function send(session: ClientHttp2Session, bytes: number, message?: Uint8Array): Promise<number> {
  const stream = session.request({
    ':method': 'POST',
    ':path': '/lastmile.v1.KeyUse/Sign',
    'content-type': 'application/grpc',
    te: 'trailers',
  });
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(bytes, 1);
  stream.write(prefix);
  if (message !== undefined) stream.end(message);
  return new Promise((resolve) => {
    const ended = (headers: Record<string, unknown>): void => {
      if ('grpc-status' in headers) resolve(Number(headers['grpc-status']));
    };
    const lost = (): void => resolve(status.UNAVAILABLE);
    stream.on('response', ended).on('trailers', ended).on('error', lost).on('close', lost).resume();
  });
}

function sign(session: ClientHttp2Session, bytes = 1): Promise<number> {
  const request = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.alloc(bytes) };
  const message = codec<object, object>('lastmile.v1.SignRequest').encode(request);
  return send(session, message.length, message);
}

/** Opens idle calls, and returns how many of them the gateway holds. */
async function hold(session: ClientHttp2Session, calls: number, bytes = 50): Promise<number> {
  let held = calls;
  for (let i = 0; i < calls; i++) void send(session, bytes).then(() => held--);
  // A ping overtakes other frames, so one round trip each covers the calls and their refusals.
  for (let i = 0; i < 3; i++) await new Promise((resolve) => session.ping(resolve));
  return held;
}

it('denies a copy and raises its finding', async () => {
  expect(await sign(await dial(ELSEWHERE))).toBe(status.PERMISSION_DENIED);
  await vi.waitFor(
    async () =>
      expect(JSON.parse((await type('findings list --all --json')).out).findings).toMatchObject([
        { signal: 'wrong-network', workload: PAYMENTS, frozen: false },
      ]),
    { timeout: 20_000 },
  );
});

it.each([false, true])('leaves the original all of its requests (balanced: %s)', async (isBalanced) => {
  expect(await hold(await dial(ELSEWHERE, isBalanced), 40)).toBe(2);
  const original = await dial(HOME, isBalanced);
  expect(await sign(original, 1 << 20)).toBe(status.OK);
  expect(await hold(original, 40)).toBe(32);
});

it('gives callers that only untied rules serve a whole allowance, apart from the original', async () => {
  await tieTo(HOME, (id) => id === 'payments-signs');
  expect(await hold(await dial(ELSEWHERE), 40)).toBe(32);
  expect(await sign(await dial(HOME))).toBe(status.OK);
});

it('lets the original connect while callers that only untied rules serve hold all that they may', async () => {
  await tieTo(HOME, (id) => id === 'payments-signs');
  const outcomes: number[] = [];
  for (let i = 0; i < 34; i++) outcomes.push(await sign(await dial(`127.0.1.${i + 1}`)));
  expect(outcomes).toEqual([
    ...Array(30).fill(status.PERMISSION_DENIED),
    ...Array(4).fill(status.RESOURCE_EXHAUSTED),
  ]);
  expect([await sign(await dial(HOME)), await sign(await dial(HOME))]).toEqual([status.OK, status.OK]);
});

it('moves an open connection when a rule ends, without a reload', async () => {
  const file = join(instance.directory, 'policy.yaml');
  const before = await readFile(file, 'utf8');
  onTestFinished(() => writeFile(file, before));
  const policy = parse(before);
  const notAfter = new Date(Date.now() + 8000).toISOString().replace(/\.\d+/, '');
  const grant = { workloads: [PAYMENTS], keys: ['payments/jwt'], operations: ['sign'] };
  policy.rules.push({ id: 'visit', ...grant, networks: [`${ELSEWHERE}/32`], 'not-after': notAfter });
  await writeFile(file, stringify(policy));
  expect(await type('policy reload')).toMatchObject({ code: 0 });
  const visitor = await dial(ELSEWHERE);
  expect(await sign(visitor)).toBe(status.OK);
  const threeAtOnce = () => Promise.all([sign(visitor), sign(visitor), sign(visitor)]);
  await expect.poll(threeAtOnce, { timeout: 40_000, interval: 1000 }).toContain(status.RESOURCE_EXHAUSTED);
});

it('serves a connection that opened while the broker was paused', async () => {
  process.kill(instance.pid, 'SIGSTOP');
  onTestFinished(() => void process.kill(instance.pid, 'SIGCONT'));
  const signed = sign(await dial(HOME));
  await sleep(1000);
  process.kill(instance.pid, 'SIGCONT');
  expect(await signed).toBe(status.OK);
});

it('gives a copy little memory', async () => {
  const copy = await dial(ELSEWHERE);
  expect(await hold(copy, 2, 2 << 20)).toBe(1);
});

it("closes a copy's oldest connections, and none of the original's", async () => {
  const original = await dial(HOME);
  expect(await sign(original)).toBe(status.OK);
  const copies: ClientHttp2Session[] = [];
  for (let i = 0; i < 34; i++) {
    const copy = await dial(`127.0.1.${i + 1}`);
    copies.push(copy);
    expect(await sign(copy)).toBe(status.PERMISSION_DENIED);
  }
  await vi.waitFor(() => expect(copies.filter(({ destroyed }) => !destroyed)).toEqual(copies.slice(-2)));
  expect([await sign(original), await sign(await dial(HOME))]).toEqual([status.OK, status.OK]);
});

it('moves open connections and their calls when a reload changes the networks', async () => {
  const left = await dial(HOME);
  expect(await hold(left, 40)).toBe(32);
  const arrived = await dial(ELSEWHERE);
  expect(await hold(arrived, 40)).toBe(2);
  await tieTo(ELSEWHERE);
  expect(await sign(arrived)).toBe(status.OK);
  expect(await hold(arrived, 40)).toBe(30);
  expect(await hold(await dial(HOME), 1)).toBe(0);
});

it('closes a connection that a reload puts outside with more data than a copy may hold', async () => {
  const left = await dial(HOME);
  expect(await hold(left, 3, 2 << 20)).toBe(3);
  await tieTo(ELSEWHERE);
  await vi.waitFor(() => expect(left.destroyed).toBe(true));
});
