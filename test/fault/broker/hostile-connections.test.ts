import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect as connectTcp, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  operator,
  readProfile,
  status,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { KEY, Load, processOf, residentBytes, until } from './harness.ts';

const MIB = 1024 * 1024;
/** The memory growth allowed for thousands of idle connections, or a caller that never reads. */
const GROWTH_LIMIT = 128 * MIB;
/** The default `max_stream_in_flight`. Unread responses count as in flight. */
const MAX_UNREAD = 256;
const ONE_PATIENT_ATTEMPT = { maxAttempts: 1, deadlineMs: 28_000 };
const message = Buffer.from('a message');

let instance: RunningInstance;
let client: LastmileClient;
let asOperator: ControlClient;
let gateway: number;

beforeAll(async () => {
  instance = await startInstance();
  client = await workload(instance, 'payments', ONE_PATIENT_ATTEMPT);
  asOperator = await operator(instance);
  gateway = (await processOf(asOperator, 'gateway-1')).pid;
});

afterAll(async () => {
  client?.close();
  asOperator?.close();
  await instance?.stop();
});

/** Connects from a different loopback address than the well-behaved clients. */
function tcp(localAddress: string): Socket {
  const socket = connectTcp({ host: '127.0.0.1', port: instance.workloadsPort, localAddress });
  // The gateway may close the connection with a reset.
  socket.on('error', () => socket.destroy());
  // A paused socket would never report the close.
  socket.resume();
  return socket;
}

function tls(localAddress: string, name: 'payments' | 'billing' = 'billing'): TLSSocket {
  const profile = readProfile(instance, name);
  const file = (path: string): Buffer => readFileSync(join(instance.directory, path));
  const socket = connectTls({
    socket: tcp(localAddress),
    cert: file(profile.certificate),
    key: file(profile.key),
    ca: file(profile.trustBundle),
    servername: profile.brokerDnsName,
    ALPNProtocols: ['h2'],
  });
  socket.on('error', () => socket.destroy());
  // A paused socket would never report the close.
  socket.resume();
  return socket;
}

/** A reset counts too. `once(socket, 'close')` would reject on its ECONNRESET. */
const closed = (socket: Socket): Promise<unknown> =>
  socket.closed ? Promise.resolve() : new Promise((resolve) => socket.once('close', resolve));

/** Checks that a new client can connect and sign. */
async function expectNewcomerServed(): Promise<void> {
  const newcomer = await workload(instance, 'payments', ONE_PATIENT_ATTEMPT);
  try {
    await newcomer.sign({ key: KEY, algorithm: 'ES256', message });
  } finally {
    newcomer.close();
  }
}

async function expectSameGateway(): Promise<void> {
  const now = await status(asOperator);
  expect(now.processes.find(({ role }) => role === 'gateway-1')).toMatchObject({
    pid: gateway,
    restarts: 0,
    state: 'listening',
  });
  expect(now.processes.every(({ restarts }) => restarts === 0)).toBe(true);
}

describe('connections that send nothing', () => {
  it('caps idle connections per address, times them out and keeps serving in bounded memory', async () => {
    const others = new Load(client, 'beside silence', 4);
    await others.more(50);
    const before = residentBytes(gateway);

    // The handshakes share this process with the signing client, so one burst would use up that client's deadline.
    const silentTls: TLSSocket[] = [];
    while (silentTls.length < 300) {
      const some = Array.from({ length: 10 }, () => tls('127.0.0.3'));
      silentTls.push(...some);
      await Promise.all(some.map((socket) => once(socket, 'secureConnect')));
    }
    const silentTcp: Socket[] = [];
    for (let i = 0; i < 20; i++) {
      const some = Array.from({ length: 500 }, () => tcp('127.0.0.2'));
      silentTcp.push(...some);
      await Promise.all(some.map((socket) => Promise.race([once(socket, 'connect'), closed(socket)])));
      await others.more(1);
    }
    expect(silentTcp).toHaveLength(10_000);
    const now = await untilStatus(
      asOperator,
      ({ refusedHandshakes }) => Number(refusedHandshakes['too-many-connections'] ?? 0) >= 10_000 - 1024 - 50,
    );
    expect(Number(now.refusedHandshakes['too-many-connections'])).toBeLessThanOrEqual(10_000);
    await expectNewcomerServed();
    expect(residentBytes(gateway) - before).toBeLessThan(GROWTH_LIMIT);

    // Both kinds time out: one on the handshake, the other on the first request.
    await Promise.all([...silentTcp, ...silentTls].map(closed));
    await others.more(50);
    await others.stop();
    expect(others.reasons()).toEqual({});
    expect(residentBytes(gateway) - before).toBeLessThan(GROWTH_LIMIT);
    await expectSameGateway();
  });
});

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const SETTINGS = frame(4, 0, 0, Buffer.alloc(0));

/** RFC 9113, section 4.1. */
function frame(
  type: number,
  flags: number,
  stream: number,
  payload: Buffer,
  length = payload.length,
): Buffer {
  const header = Buffer.alloc(9);
  header.writeUIntBE(length, 0, 3);
  header[3] = type;
  header[4] = flags;
  header.writeUInt32BE(stream, 5);
  return Buffer.concat([header, payload]);
}

/** Deterministic noise. */
function noise(bytes: number): Buffer {
  let state = 0x2545f491;
  return Buffer.from(
    Array.from({ length: bytes }, () => {
      state ^= state << 13;
      state ^= state >>> 17;
      state ^= state << 5;
      return state & 0xff;
    }),
  );
}

describe('malformed traffic', () => {
  it.each<[string, Buffer]>([
    ['noise', noise(4096)],
    ['HTTP/1.1', Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n')],
    ['HTTP/2 without TLS', Buffer.concat([PREFACE, SETTINGS])],
    ['an oversized TLS record', Buffer.from('16030100ff', 'hex')],
    ['a truncated TLS record', Buffer.from('160301ffff0100', 'hex')],
  ])('closes a TCP connection that sends %s, and keeps serving', async (_name, bytes) => {
    const socket = tcp('127.0.0.4');
    await once(socket, 'connect');
    socket.end(bytes);
    await closed(socket);
    await client.sign({ key: KEY, algorithm: 'ES256', message });
    await expectSameGateway();
  });

  it.each<[string, Buffer]>([
    ['noise', noise(4096)],
    ['a preface and noise', Buffer.concat([PREFACE, SETTINGS, noise(4096)])],
    ['a frame above the limit', Buffer.concat([PREFACE, SETTINGS, frame(0, 0, 1, noise(64), 0xffffff)])],
    ['data on a stream that is not open', Buffer.concat([PREFACE, SETTINGS, frame(0, 1, 5, noise(64))])],
    [
      'headers that are not HPACK',
      Buffer.concat([PREFACE, SETTINGS, frame(1, 4, 1, Buffer.alloc(64, 0xff))]),
    ],
    ['a SETTINGS frame of the wrong length', Buffer.concat([PREFACE, frame(4, 0, 0, noise(5))])],
    ['a truncated frame', Buffer.concat([PREFACE, SETTINGS, frame(1, 4, 1, noise(8), 1024)])],
  ])('closes an authenticated connection that sends %s, and keeps serving', async (_name, bytes) => {
    const socket = tls('127.0.0.4');
    await once(socket, 'secureConnect');
    socket.end(bytes);
    await closed(socket);
    await client.sign({ key: KEY, algorithm: 'ES256', message });
    await expectSameGateway();
  });
});

describe('a client that never reads the responses on its signing stream', () => {
  it('applies backpressure at the in-flight limit and keeps serving other clients', async () => {
    const gatewayBefore = residentBytes(gateway);
    const brokerBefore = residentBytes(instance.pid);
    const logBefore = await logSize();
    const socket = tls('127.0.0.5', 'payments');
    await once(socket, 'secureConnect');
    // A zero flow-control window blocks every response byte.
    const session = connectHttp2('https://broker', {
      createConnection: () => socket,
      settings: { initialWindowSize: 0 },
    });
    const stream = session.request({
      ':method': 'POST',
      ':path': '/lastmile.v1.KeyUse/SignStream',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    stream.on('error', () => stream.destroy());
    const { encode } = codec<object, object>('lastmile.v1.SignStreamRequest');
    let sent = 0;
    const send = (): void => {
      while (sent < 50_000) {
        const sign = { key: KEY, algorithm: 'ES256', message };
        if (!stream.write(grpcMessage(encode({ requestId: `${sent++}`, sign })))) return;
      }
    };
    stream.on('drain', send);
    send();

    let last = -1;
    await until('no more of the stream is signed', async () => {
      await pause(500);
      const before = last;
      last = await logSize();
      return last === before && last > logBefore;
    });
    expect(last - logBefore).toBeLessThanOrEqual(MAX_UNREAD);
    expect(sent).toBeLessThan(50_000);
    expect(residentBytes(gateway) - gatewayBefore).toBeLessThan(GROWTH_LIMIT);
    expect(residentBytes(instance.pid) - brokerBefore).toBeLessThan(GROWTH_LIMIT);
    await client.sign({ key: KEY, algorithm: 'ES256', message });
    await expectNewcomerServed();

    session.destroy();
    await client.sign({ key: KEY, algorithm: 'ES256', message });
    await expectSameGateway();
  });

  async function logSize(): Promise<number> {
    return Number((await status(asOperator)).logSize);
  }
});

/** gRPC's framing: not compressed, length, message. */
function grpcMessage(bytes: Uint8Array): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([head, bytes]);
}
