// Longer than most, because its cases share one gateway and the handshake helpers.

import { type AddressInfo, BoundSocket } from 'node:net';
import 'reflect-metadata';
import { spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect as connectTcp, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from 'node:tls';
import { ExtendedKeyUsage } from '@peculiar/x509';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Connection, Listener } from '../../../broker/api/gateway/child/listener.ts';
import type { Refusal } from '../../../broker/api/gateway/protocol.ts';
import { createTestPki, type IssuedSvid, type IssueOptions, type TestPki } from '../../fakes/pki.ts';
import { brokerSvid, call, connect, type FakeBroker, method, startFakeBroker, workloadSvid } from './edge.ts';

const MINUTE = 60_000;
const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';

let broker: FakeBroker;
let good: IssuedSvid;
beforeAll(async () => {
  broker = await startFakeBroker({ maxConnections: 60, maxConnectionsPerAddress: 50 });
  good = await workloadSvid(broker.pki);
});
afterAll(() => broker.stop());

async function refusedAs(svid: IssuedSvid | undefined, reason: Refusal): Promise<void> {
  const before = broker.refused.get(reason) ?? 0;
  const opened = broker.opened.size;
  const client = connect(broker, svid);
  const outcome = await call(client, method('Sign').path, Buffer.from('x'), 5_000);
  client.close();
  expect(outcome).toMatchObject({ error: { code: reason === 'expired' ? 16 : 14 } });
  await broker.until(() => (broker.refused.get(reason) ?? 0) > before);
  expect(broker.opened.size, 'connections the broker was told of').toBe(opened);
}

/** Connects with `openssl s_client` and no certificate, and returns its output. */
async function greetWithOpenssl(...options: readonly string[]): Promise<string> {
  const address = `127.0.0.1:${broker.gateway.port}`;
  const client = spawn('openssl', ['s_client', '-connect', address, '-alpn', 'h2', ...options], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  return text(client.stdout);
}

async function isServed(): Promise<void> {
  const client = connect(broker, good);
  expect(await call(client, method('Sign').path, Buffer.from('still'))).toEqual({ ok: Buffer.from('still') });
  client.close();
}

describe('client certificate checks in the handshake', () => {
  it('rejects and counts a client without a certificate', () => refusedAs(undefined, 'no-certificate'));

  it.each<[string, IssueOptions, Refusal]>([
    ['expired', { notAfter: new Date(Date.now() - MINUTE) }, 'expired'],
    [
      'not yet valid',
      { notBefore: new Date(Date.now() + 60 * MINUTE), notAfter: new Date(Date.now() + 120 * MINUTE) },
      'not-yet-valid',
    ],
    ['self-signed', { selfSigned: true }, 'untrusted'],
    ['issued for two URI names', { uris: [WORKLOAD, `${WORKLOAD}-2`] }, 'not-an-x509-svid'],
    ['a CA certificate', { isCa: true }, 'not-an-x509-svid'],
    ['missing a SPIFFE ID', { uris: ['https://example.org/'] }, 'not-an-x509-svid'],
    ['issued by our CA for another trust domain', { uris: ['spiffe://other.org/x'] }, 'foreign-trust-domain'],
  ])('rejects and counts a certificate that is %s', async (_name, options, reason) => {
    await refusedAs(await broker.pki.issue({ spiffeId: WORKLOAD, ...options }), reason);
  });

  it("rejects certificates from another trust domain's CA, for any SPIFFE ID", async () => {
    const other = await createTestPki({ trustDomain: 'other.org' });
    await refusedAs(await other.issue({ spiffeId: 'spiffe://other.org/x' }), 'untrusted');
    await refusedAs(await other.issue({ spiffeId: WORKLOAD }), 'untrusted');
  });

  it('rejects a certificate from an untrusted CA with the same name', async () => {
    const impostor: TestPki = await createTestPki({ trustDomain: 'example.org' });
    await refusedAs(await impostor.issue({ spiffeId: WORKLOAD }), 'untrusted');
  });

  it.each<[string, () => Promise<IssuedSvid>, Refusal, RegExp]>([
    [
      'serverAuth-only',
      () => broker.pki.issue({ spiffeId: WORKLOAD, extendedKeyUsage: [ExtendedKeyUsage.serverAuth] }),
      'extended-key-usage',
      /both serverAuth and clientAuth/,
    ],
    [
      'clientAuth-only',
      () => broker.pki.issue({ spiffeId: WORKLOAD, extendedKeyUsage: [ExtendedKeyUsage.clientAuth] }),
      'extended-key-usage',
      /both serverAuth and clientAuth/,
    ],
    [
      'missing key usage',
      () => broker.pki.issue({ spiffeId: WORKLOAD, keyUsage: null }),
      'key-usage',
      /key usage is absent/,
    ],
    [
      'beyond a path length constraint',
      async () => {
        const last = await broker.pki.intermediate({ pathLength: 0 });
        return (await last.intermediate()).issue({ spiffeId: WORKLOAD });
      },
      'path-length',
      /longer than an authority allows/,
    ],
    [
      'sent with its chain out of order',
      async () => {
        const svid = await (await (await broker.pki.intermediate()).intermediate()).issue({
          spiffeId: WORKLOAD,
        });
        const [leaf, first, second] = svid.certificatePem.match(
          /-----BEGIN[^-]+-----[^-]+-----END[^-]+-----\n?/g,
        )!;
        return { ...svid, certificatePem: `${leaf}${second}${first}` };
      },
      'chain-order',
      /not in order/,
    ],
    [
      'sent without its intermediate',
      async () => {
        const svid = await (await broker.pki.intermediate({ subject: 'CN=nearest' })).issue({
          spiffeId: WORKLOAD,
        });
        return {
          ...svid,
          certificatePem: svid.certificatePem.split(/(?<=-----END CERTIFICATE-----\n?)/)[0]!,
        };
      },
      'untrusted',
      /neither the chain nor the trust bundle has the certificate of "CN=nearest"/,
    ],
  ])('reports the specific reason for a certificate that is %s', async (_name, issue, reason, why) => {
    const svid = await issue();
    const leaf = new X509Certificate(svid.certificatePem);
    const certificate = leaf.fingerprint256.replaceAll(':', '').toLowerCase();
    await refusedAs(svid, reason);
    const told = () => broker.refusedPeers.find((peer) => peer.certificate === certificate);
    await broker.until(() => told() !== undefined);
    expect(told()).toEqual({
      reason,
      why: expect.stringMatching(why),
      peer: expect.stringMatching(/^127\.0\.0\.1:\d+$/),
      certificate,
      claimedSpiffeId: WORKLOAD,
    });
  });

  it('counts an unknown_ca alert as the client distrusting the broker', async () => {
    const other = await createTestPki({ trustDomain: 'example.org', subject: 'CN=yesterday' });
    const file = join(await mkdtemp(join(tmpdir(), 'lastmile-handshake-')), 'roots.pem');
    await writeFile(file, other.rootPem);
    await greetWithOpenssl('-verify_return_error', '-CAfile', file);
    await broker.until(() => (broker.refused.get('broker-not-believed') ?? 0) > 0);
    await broker.until(() => broker.refusedPeers.some(({ why }) => /unknown_ca/.test(why)));
    await rm(dirname(file), { recursive: true });
  });

  it('counts a Node client that distrusts the broker, although it sends no alert', async () => {
    const before = broker.refused.get('broker-not-believed') ?? 0;
    const other = await createTestPki({ trustDomain: 'example.org', subject: 'CN=yesterday' });
    await once(tls({ ca: other.rootPem }), 'error');
    await broker.until(() => (broker.refused.get('broker-not-believed') ?? 0) > before);
  });

  it('accepts a valid certificate issued through an intermediate', async () => {
    const middle = await broker.pki.intermediate();
    const client = connect(broker, await middle.issue({ spiffeId: WORKLOAD }));
    expect(await call(client, method('Sign').path, Buffer.from('x'))).toEqual({ ok: Buffer.from('x') });
    client.close();
    const peer = broker.opened.get(broker.requests.at(-1)!.request.connection)!;
    expect(peer.chain).toHaveLength(2);
  });
});

function tls(options: ConnectionOptions = {}): TLSSocket {
  return connectTls({
    port: broker.gateway.port,
    host: '127.0.0.1',
    servername: 'localhost',
    ca: broker.pki.rootPem,
    key: good.keyPem,
    cert: good.certificatePem,
    ALPNProtocols: ['h2'],
    ...options,
  });
}

/** Resolves when the peer has closed, ignoring socket errors. */
function closed(socket: Socket): Promise<void> {
  socket.on('error', () => undefined);
  socket.resume();
  return new Promise((resolve) => {
    if (socket.closed) resolve();
    else socket.once('close', () => resolve());
  });
}

describe("clients that select a certificate by the server's CA list", () => {
  it('sends no CA names in the certificate request', async () => {
    const said = await greetWithOpenssl();
    expect(said).toContain('No client certificate CA names sent');
  });
});

describe('TLS requirements', () => {
  it('rejects TLS 1.2', async () => {
    await closed(tls({ maxVersion: 'TLSv1.2' }));
    await isServed();
  });

  it('rejects a connection that does not negotiate h2 with ALPN', async () => {
    const opened = broker.opened.size;
    await closed(tls({ ALPNProtocols: ['http/1.1'] }));
    await closed(tls({ ALPNProtocols: [] }));
    expect(broker.opened.size).toBe(opened);
    await isServed();
  });

  it('rejects and counts non-TLS traffic', async () => {
    const before = broker.refused.get('not-tls') ?? 0;
    for (const bytes of [
      'GET / HTTP/1.1\r\nHost: x\r\n\r\n',
      'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n',
      '\0'.repeat(4096),
    ]) {
      const socket = connectTcp(broker.gateway.port, '127.0.0.1');
      socket.write(bytes);
      await closed(socket);
    }
    await broker.until(() => (broker.refused.get('not-tls') ?? 0) === before + 3);
    await isServed();
  });

  it('never resumes a TLS session', async () => {
    const first = tls();
    const tickets: Buffer[] = [];
    first.on('session', (ticket: Buffer) => tickets.push(ticket));
    await once(first, 'secureConnect');
    await once(first, 'data');
    first.destroy();
    // If the server issued a ticket, it must not accept it.
    const ticket = tickets[0];
    const second = tls(ticket === undefined ? {} : { session: ticket });
    await once(second, 'secureConnect');
    expect(second.isSessionReused()).toBe(false);
    second.destroy();
  });
});

describe('authenticated connections', () => {
  it('closes a connection that sends garbage or truncated HTTP/2, and keeps serving', async () => {
    const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
    const settings = Buffer.from('000000040000000000', 'hex');
    for (const bytes of [
      Buffer.alloc(5000, 0x99),
      Buffer.concat([preface, Buffer.from('ffffff0100000000011234', 'hex')]),
      // HEADERS on stream 0
      Buffer.concat([preface, settings, Buffer.from('00000401050000000000000000', 'hex')]),
    ]) {
      const socket = tls();
      await once(socket, 'secureConnect');
      socket.write(bytes);
      await closed(socket);
    }
    // A truncated frame.
    const truncated = tls();
    await once(truncated, 'secureConnect');
    truncated.write(Buffer.concat([preface, settings, Buffer.from('0000ff0105000000', 'hex')]));
    truncated.end();
    await closed(truncated);
    await isServed();
  });

  it('closes a connection that the broker rejects, and cancels its request', async () => {
    broker.answer = (request) => broker.gateway.reject(request.connection, 'frozen');
    const client = connect(broker, good);
    expect(await call(client, method('Sign').path, Buffer.from('x'))).toMatchObject({ error: { code: 14 } });
    broker.answer = (request, reply) => reply.ok(request.payload);
    client.close();
    const rejected = broker.requests.at(-1)!;
    await broker.until(() => broker.closed.includes(rejected.request.connection));
    expect(broker.cancelled).toContain(rejected.reply);
    await isServed();
  });
});

describe('connections', () => {
  it('times out connections that send no request or that are self-signed and never authenticate, and keeps the others open', async () => {
    const server = await brokerSvid(broker.pki);
    const opened: Connection[] = [];
    const { promise: both, resolve } = Promise.withResolvers<void>();
    const all = Promise.withResolvers<void>();
    const listener = new Listener(
      {
        role: 'workload',
        trustDomain: 'example.org',
        host: '127.0.0.1',
        port: 0,
        tls: { certificate: server.certificatePem, key: server.keyPem, trustBundle: [broker.pki.rootPem] },
        maxConnections: 10,
        maxConnectionsPerAddress: 10,
        maxStreamsPerConnection: 10,
        maxStreamInFlight: 10,
        maxRequestsPerWorkload: 1024,
        maxDeadlineMs: 1_000,
        allowsSelfSigned: true,
      },
      {
        opened: (connection) => {
          if (opened.push(connection) === 2) resolve();
          if (opened.length === 4) all.resolve();
        },
        placed: () => undefined,
        closed: () => undefined,
        refused: () => undefined,
      },
    );
    const bound = new BoundSocket({ host: '127.0.0.1', port: 0 });
    const { port } = bound.address() as AddressInfo;
    await listener.listen(bound);
    const before = performance.now();
    const sockets = [tls({ port }), tls({ port })];
    await both;
    opened[1]!.hasSentRequest = true;
    const own = await broker.pki.issue({ subject: 'CN=job', dnsNames: ['job'], selfSigned: true });
    sockets.push(...[1, 2].map(() => tls({ port, cert: own.certificatePem, key: own.keyPem })));
    await all.promise;
    for (const connection of opened.slice(2)) connection.hasSentRequest = true;
    listener.attested(opened[3]!.number, 'spiffe://example.org/job');
    listener.closeInactive(before + 14_000);
    expect(opened[0]!.socket.destroyed).toBe(false);
    listener.closeInactive(performance.now() + 16_000);
    expect(opened.map(({ socket }) => socket.destroyed)).toEqual([true, false, true, false]);
    listener.stopAccepting();
    for (const { number } of opened) listener.close(number);
    await Promise.all(sockets.map(closed));
  });

  it('limits connections per address, and frees their slots on timeout', async () => {
    const sockets: Socket[] = [];
    const before = broker.refused.get('too-many-connections') ?? 0;
    for (let i = 0; i < 300; i++) {
      const socket = connectTcp(broker.gateway.port, '127.0.0.1');
      socket.on('error', () => undefined);
      sockets.push(socket);
    }
    await broker.until(() => (broker.refused.get('too-many-connections') ?? 0) >= before + 245);
    const silent = broker.refused.get('handshake-timeout') ?? 0;
    // The rest send nothing, and hit the handshake timeout.
    await Promise.all(sockets.map(closed));
    await broker.until(() => (broker.refused.get('handshake-timeout') ?? 0) > silent);
    await isServed();
  });
});

describe('the global connection limit', () => {
  it('limits total connections across all addresses', async () => {
    const before = broker.refused.get('too-many-connections') ?? 0;
    const sockets = Array.from({ length: 100 }, (_, i) => {
      const socket = connectTcp({
        port: broker.gateway.port,
        host: '127.0.0.1',
        localAddress: `127.0.0.${2 + (i % 4)}`,
      });
      socket.on('error', () => undefined);
      return socket;
    });
    // Each address has 25, well below its own limit.
    await broker.until(() => (broker.refused.get('too-many-connections') ?? 0) >= before + 35);
    // A slot is freed only when the gateway closes its side.
    for (const socket of sockets) socket.end();
    await Promise.all(sockets.map(closed));
    await isServed();
  });
});

describe('certificates', () => {
  it("uses a renewed server certificate for new connections, and closes a connection once its client's root CA is no longer trusted", async () => {
    const client = connect(broker, good);
    await call(client, method('Sign').path, Buffer.from('x'));
    const connection = broker.requests.at(-1)!.request.connection;
    const next = await createTestPki({ trustDomain: 'example.org', subject: 'CN=next root' });
    const server = await brokerSvid(next);

    await broker.gateway.renewCertificates({
      certificate: server.certificatePem,
      key: server.keyPem,
      trustBundle: [broker.pki.rootPem, next.rootPem],
    });
    const newcomer = connect(broker, await workloadSvid(next), next.rootPem);
    expect(await call(newcomer, method('Sign').path, Buffer.from('y'))).toEqual({ ok: Buffer.from('y') });
    expect(await call(client, method('Sign').path, Buffer.from('z'))).toEqual({ ok: Buffer.from('z') });
    expect(broker.requests.at(-1)!.request.connection).toBe(connection);

    await broker.gateway.renewCertificates({
      certificate: server.certificatePem,
      key: server.keyPem,
      trustBundle: [next.rootPem],
    });
    await broker.until(() => broker.closed.includes(connection));
    expect(await call(newcomer, method('Sign').path, Buffer.from('y'))).toEqual({ ok: Buffer.from('y') });
    client.close();
    newcomer.close();
  });
});
