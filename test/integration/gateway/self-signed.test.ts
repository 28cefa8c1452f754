// Tests how a gateway forwards credentials and proofs, and how it treats clients with self-signed certificates.

import { once } from 'node:events';
import { connect as connectTls } from 'node:tls';
import { Metadata, status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { createTestPki, type IssuedSvid } from '../../fakes/pki.ts';
import {
  call,
  connect,
  echo,
  type FakeBroker,
  method,
  openStream,
  startFakeBroker,
  workloadSvid,
} from './edge.ts';

const LIMITS = {
  maxConnections: 6,
  maxConnectionsPerAddress: 6,
  maxStreamInFlight: 64,
  maxRequestsPerWorkload: 12,
  maxDeadlineMs: 10_000,
  allowsSelfSigned: true,
};
const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';
const COPIED = 'spiffe://example.org/copied';
const BYTES = Buffer.from('request');
let broker: FakeBroker;
let svid: IssuedSvid;
let selfSigned: IssuedSvid;

beforeAll(async () => {
  broker = await startFakeBroker(
    LIMITS,
    1,
    undefined,
    {},
    { placeOf: (_connection, id) => (id === COPIED ? 'outside' : 'inside') },
  );
  svid = await workloadSvid(broker.pki);
  // The self-asserted SPIFFE ID must be ignored.
  selfSigned = await broker.pki.issue({ spiffeId: WORKLOAD, subject: 'CN=job', selfSigned: true });
});
afterAll(() => broker.stop());
beforeEach(() => broker.until(() => broker.closed.length === broker.opened.size));
afterEach(() => {
  broker.answer = echo;
  broker.requests.length = 0;
});

function clientOf(certificate: IssuedSvid | undefined) {
  const client = connect(broker, certificate);
  onTestFinished(() => client.close());
  const ask = (headers = {}) =>
    call(client, method('Attest').path, BYTES, 8_000, Metadata.fromHttp2Headers(headers));
  return { client, ask };
}

/** Resolves once the gateway has read the frame: it answers the next one. */
async function attest(spiffeId = WORKLOAD): Promise<void> {
  broker.gateway.attested(broker.requests.at(-1)!.request.connection, spiffeId);
  await broker.gateway.setLimits(LIMITS);
}

it('gives a connection that attests from outside the networks the small allowance', async () => {
  const { ask } = clientOf(selfSigned);
  await ask();
  await attest(COPIED);
  broker.answer = () => undefined;
  void ask();
  await broker.until(() => broker.requests.length === 2);
  expect(await ask()).toMatchObject({ error: { details: 'too many requests in flight' } });
});

describe('the lastmile-credential and lastmile-proof headers', () => {
  it('both headers reach the broker with a request and with each stream message', async () => {
    const { client, ask } = clientOf(svid);
    const both = { 'lastmile-credential': 'c', 'lastmile-proof': 'p' };
    for (const headers of [{}, both, { 'lastmile-proof': 'p' }, { 'lastmile-credential': 'c'.repeat(8193) }])
      expect(await ask(headers)).toEqual({ ok: BYTES });
    const stream = openStream(client, undefined, Metadata.fromHttp2Headers(both));
    stream.write(BYTES);
    stream.end(BYTES);
    expect(await stream.toArray()).toEqual([BYTES, BYTES]);
    expect(broker.requests.map(({ request }) => `${request.credential}/${request.proof}`)).toEqual([
      'undefined/undefined',
      'c/p',
      'undefined/p',
      'too long/undefined',
      'c/p',
      'c/p',
    ]);
  });
});

describe('a self-signed certificate', () => {
  it("limits a client to eight concurrent calls until it attests, and then applies its workload's concurrency limit", async () => {
    broker.answer = () => undefined;
    const { ask } = clientOf(selfSigned);
    const open = Array.from({ length: 9 }, () => ask());
    expect(await Promise.race(open)).toMatchObject({ error: { code: status.RESOURCE_EXHAUSTED } });
    await broker.until(() => broker.requests.length === 8);
    await attest();
    const sibling = clientOf(svid);
    const more = Array.from({ length: 5 }, () => sibling.ask());
    expect(await Promise.race(more)).toMatchObject({ error: { code: status.RESOURCE_EXHAUSTED } });
    await broker.until(() => broker.requests.length === 12);
    for (const { reply } of broker.requests) reply.ok(BYTES);
    expect((await Promise.all([...open, ...more])).filter((outcome) => 'ok' in outcome)).toHaveLength(12);
  });

  it('an attested client keeps its connection when clients that have not attested exceed the connection limit', async () => {
    const attested = clientOf(selfSigned);
    await attested.ask();
    await attest();
    let connected = 0;
    for (let i = 0; i < 8; i++) {
      const socket = connectTls({
        port: broker.gateway.port,
        host: '127.0.0.1',
        cert: selfSigned.certificatePem,
        key: selfSigned.keyPem,
        ALPNProtocols: ['h2'],
        rejectUnauthorized: false,
      });
      onTestFinished(() => void socket.destroy());
      socket.on('error', () => socket.destroy());
      connected += await once(socket, 'data').then(
        () => 1,
        () => 0,
      );
    }
    expect(connected).toBeGreaterThanOrEqual(3);
    await broker.until(() => broker.refused.get('too-many-connections') === 5);
    expect(await attested.ask()).toEqual({ ok: BYTES });
    expect(new Set(broker.requests.map(({ request }) => request.connection)).size).toBe(1);
  });

  it('still rejects a client with no certificate, a certificate from an untrusted CA, or an expired self-signed one', async () => {
    const before = broker.opened.size;
    const foreign = await workloadSvid(await createTestPki({ trustDomain: 'example.org' }));
    const expired = await broker.pki.issue({
      spiffeId: WORKLOAD,
      subject: 'CN=job',
      selfSigned: true,
      notAfter: new Date(Date.now() - 600_000),
    });
    for (const certificate of [undefined, foreign, expired]) {
      const { client, ask } = clientOf(certificate);
      expect(await ask()).toHaveProperty('error');
      client.close();
    }
    expect(broker.opened.size).toBe(before);
  });

  it('disconnects self-signed clients when `allowsSelfSigned` is turned off, and accepts them once it is on again', async () => {
    await clientOf(selfSigned).ask();
    await attest();
    await broker.gateway.setLimits({ ...LIMITS, allowsSelfSigned: false });
    await broker.until(() => broker.closed.length === broker.opened.size);
    expect(await clientOf(selfSigned).ask()).toHaveProperty('error');
    await broker.gateway.setLimits(LIMITS);
    expect(await clientOf(selfSigned).ask()).toEqual({ ok: BYTES });
  });
});
